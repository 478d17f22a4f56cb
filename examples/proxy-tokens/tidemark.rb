# Rails middleware that carries tokens to Tidemark's proxy. See docs/recipes/proxy-tokens.md.
class TidemarkTokens
  TOKEN = /\A[\w-]{8,256}\z/
  CREDENTIAL = /auth(?!or(?!i[sz]))|token(?!s)|key(?!s|word)|secret|passw|credential|signature|session|bearer|jwt
                |(forwarded|remote)-(user|email)$|-user-?(id|info)$|-oidc-|client-principal/ix
  NO_LOGIN = /^(sec|tidemark|x-vercel)-|[cx]srf|captcha|idempoten|(\b|_)(next|prev|(next|prev)?page
              |pagination|continuation|cursor|sync|start|sort|cache)[-_]?(token|key)/ix
  FOR_CDN = /\A(cdn-cache|surrogate)-control\z/i

  # Plain PostgreSQL repeats the SET, or does not know the name on a new connection.
  def self.current_token(db)
    db.execute('SHOW tidemark.token').getvalue(0, 0)[TOKEN] || 'none'
  rescue ActiveRecord::StatementInvalid => e
    e.cause.is_a?(PG::UndefinedObject) ? 'none' : raise
  end

  def self.read_latest(latest)
    ActiveRecord::Base.connection_pool.with_connection do |db|
      tokens = [latest ? 'latest' : 'none', current_token(db)]
      db.execute("SET tidemark.token = #{db.quote(tokens.join(','))}")
      db.clear_query_cache
    end
  end

  def initialize(app) = @app = app

  def call(env)
    request = Rack::Request.new(env)
    cookies = request.cookies.select { |name, token| token&.b&.match?(TOKEN) && name == cookie_name(token) }
    held = cookies.values | env['HTTP_TIDEMARK_TOKEN'].to_s.b.split(/[\s,]+/).grep(TOKEN)
    unsure = credentials?(request)
    may_write = !(request.get? || request.head? || request.options?)
    needs = [unsure ? 'unsure' : 'none', *('latest' if may_write)]
    ActiveRecord::Base.connection_pool.with_connection do |db|
      db.execute("SET tidemark.token = #{db.quote((needs + held).join(','))}")
      before = self.class.current_token(db) if unsure || held.many?
      status, headers, body = @app.call(env)
      token = self.class.current_token(db)
      response = Rack::Response::Raw.new(status, headers)
      can_wait = token == before || (unsure && held.empty? && !may_write)
      hand_over(response, token, held, request.ssl?) unless can_wait && shared?(response)
      [status, headers, body]
    ensure
      db.execute('RESET tidemark.token')
    end
  end

  private

  def cookie_name(token) = "tidemark.#{token[-8..]}"

  def credentials?(request)
    names = request.env.filter_map { |name, value| name[5..].tr('_', '-') if name.start_with?('HTTP_') && value != '' }
    names += request.query_string.b.scan(/(?:^|&)([^&=]+)=[^&]/).map { |(name)| CGI.unescape(name).b }
    names.grep(CREDENTIAL).grep_v(NO_LOGIN).any?
  end

  def shared?(response)
    response.cache_control&.match?(/\A(?!.*(private|no-store)).*(public|s-maxage=[1-9])/) ||
      response.headers.any? { |name, value| name.match?(FOR_CDN) && value.to_s.match?(/max-age=[1-9]/) }
  end

  def hand_over(response, token, held, secure)
    return if token == 'none' || held == [token]

    response.set_header('tidemark-token', token)
    response.set_header('tidemark-token-replaces', (held - [token]).map { |old| old[-8..] }.join(','))
    response.set_cookie(cookie_name(token), value: token, path: '/', max_age: 400 * 86_400,
                                            httponly: true, same_site: :lax, secure: secure)
    (held - [token]).each { |old| response.delete_cookie(cookie_name(old), path: '/') }
    response.cache_control = 'private, no-cache' unless response.cache_control&.match?(/private|no-store/)
    response.headers.keys.grep(FOR_CDN).each { |name| response.delete_header(name) }
  end
end

Rails.application.config.middleware.insert_after ActionDispatch::Executor, TidemarkTokens
