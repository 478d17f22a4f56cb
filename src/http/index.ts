/** The entry point `tidemark/http`: tokens for frameworks without a middleware of their own, and between services. */
export { type BaggageOptions, type TokenBaggage, tokenBaggage } from './client/baggage.ts'
export { betweenServices, type ServiceAnswer, type Services, type ServicesOptions } from './client/services.ts'
export type { CookieOptions, SetCookie } from './cookies/cookies.ts'
export {
  type ApplyOptions,
  type Client,
  type Exchange,
  type ExchangeOptions,
  type HttpDatabase,
  type HttpSession,
  tokenExchange,
  type UserId,
} from './exchange.ts'
export type { UserOf } from './frameworks/request-session.ts'
export { REPLACES_SUFFIX, TOKEN_HEADER } from './protocol/carrier.ts'
export type { HeaderReader, HeaderWriter } from './protocol/headers.ts'
