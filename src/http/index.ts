/** The entry point `tidemark/http`: tokens for frameworks without a middleware of their own, and between services. */
export { type BaggageOptions, type TokenBaggage, tokenBaggage } from './client/baggage.js'
export { betweenServices, type ServiceAnswer, type Services, type ServicesOptions } from './client/services.js'
export type { CookieOptions, SetCookie } from './cookies/cookies.js'
export {
  type ApplyOptions,
  type Client,
  type Exchange,
  type ExchangeOptions,
  type HttpDatabase,
  type HttpSession,
  tokenExchange,
  type UserId,
} from './exchange.js'
export type { UserOf } from './frameworks/request-session.js'
export { REPLACES_SUFFIX, TOKEN_HEADER } from './protocol/carrier.js'
export type { HeaderReader, HeaderWriter } from './protocol/headers.js'
