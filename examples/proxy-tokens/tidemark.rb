# Rails middleware that carries tokens to Tidemark's proxy. See docs/proxy.md.
class TidemarkTokens
  TOKEN = /\A[\w-]{8,256}\z/
  CREDENTIAL = /auth(?!or(?!i[sz]))|token(?!s)|key(?!s|word)|secret|passw|credential|signature|session|bearer|jwt
                |(forwarded|remote)-(user|email)$|-user-?(id|info)$|-oidc-|client-principal/ix
  NO_LOGIN = /^(sec|tidemark|x-vercel)-|[cx]srf|captcha|idempoten|(\b|_)(next|prev|(next|prev)?page
              |pagination|continuation|cursor|sync|start|sort|cache)[-_]?(token|key)/ix
  FOR_CDN = /\A(cdn-cache|surrogate)-control\z/i

  # The cookies of one request. The methods return the response's cookies as [name, value, seconds].
  # A token's own cookie expires soon, so that a burst cannot lock a browser out. The cookie "last" outlasts it.
  # Tidemark's src/http/cookies/expired-cookies.ts explains why no write is lost.
  class Cookies
    TOKEN_SECONDS = 60
    LASTING_SECONDS = 400 * 86_400
    TRANSIT_MS = 30_000
    EXPIRED_MS = 45_000
    RESPONSE_MS = 300_000
    ARRIVAL_MS = 5_000
    MAX_SKEW_MS = 5_000
    MAX_CONCURRENT = 4
    MAX_REMOVALS = 8
    MAX_BROWSERS = 10_000
    LAST_NAME = /\Atidemark\.last-([\w-]{5})\z/
    LATE_NAME = /\Atidemark\.late-\d+\z/
    STAMP = /(\d+)-(?:(\d{1,4})([sp]))?/ # The request's time, its duration, and whether its token is partial.
    STAMPED = /\A(\d{1,15}-\w{8})\.([\w-]{8,256})\z/
    FALLBACK = 'unknown-fallback' # Makes the middleware of 0.5.0 ask the primary.
    OVERFLOW = 'unknown-overflow' # Stands for the tokens that a burst left out.
    NO_TOKEN = /\A(unknown-|AQ[E-H].{5}A{8})/ # These two, and the fallback of the Node middleware.
    ISSUED = {}
    LOCK = Mutex.new

    attr_reader :request, :short, :tokens
    attr_reader :expired_before # The writes of expired cookies are older than this time.

    def initialize(request)
      @request = request
      @now = (Time.now.to_f * 1000).to_i
      @all = request.cookies.to_h { |name, value| [name.b, value.to_s.b] }
      @short = @all.select { |name, token| token.match?(TOKEN) && name == name_of(token) }.values.grep_v(NO_TOKEN)
      @tokens = @short
      @keys = []
      @last_time = 0
      @expired_before = 0
      @all.each do |name, value|
        read_last(name[LAST_NAME, 1], *value.split('.')) if name.match?(LAST_NAME) && value.match?(STAMPED)
        @expired_before = [@expired_before, late_until(value)].max if name.match?(LATE_NAME) && value.match?(TOKEN)
      end
    end

    def issue(token, is_new)
      key = token[3, 5]
      lasting = [["tidemark.last-#{key}", "#{new_stamp}.#{token}", LASTING_SECONDS],
                 [name_of(FALLBACK), FALLBACK, LASTING_SECONDS]]
      if (is_new && overflowing?) || burst?
        return is_new ? [[name_of(OVERFLOW), OVERFLOW, TOKEN_SECONDS], *lasting] : []
      end

      old = (@keys - [key]).map { |other| "tidemark.last-#{other}" }
      old += @keys.map { |other| "tidemark.seen-#{other}" } & @all.keys
      old += (@short - [token]).map { |each| name_of(each) }
      [[name_of(token), token, TOKEN_SECONDS], *lasting, *old.first(MAX_REMOVALS).map { |name| [name, '', 0] }]
    end

    private

    def name_of(token) = "tidemark.#{token[-8..]}"

    def overflowing? = @all.key?(name_of(OVERFLOW))

    # The end of the window for late writes that a Node service has announced. It precedes the token's signature.
    def late_until(token) = token.tr('-_', '+/').unpack1('m')[-22, 6].to_s.unpack1('H*').to_i(16)

    # When this request began. That is after the request of "last", even if another host's clock is ahead.
    def began_at = (0...MAX_SKEW_MS).cover?(@last_time - @now) ? @last_time + 1 : @now

    def new_stamp
      seconds = [0, (Time.now.to_f - @now / 1000.0).to_i].max + 1
      "#{began_at}-" + "#{"#{seconds}s" if seconds < 10_000}#{SecureRandom.hex(4)}"[0, 8]
    end

    def read_last(key, stamp, token)
      written, seconds, kind = STAMP.match(stamp).captures
      began = written.to_i + (kind == 'p' ? TRANSIT_MS : 0)
      @keys << key
      @last_time = [@last_time, began].max
      seen = STAMPED.match(@all["tidemark.seen-#{key}"])
      return @tokens |= [seen[2]] if seen && seen[1] == stamp

      @tokens |= [token]
      held = @short.include?(token) && !overflowing?
      return if held && @now - written.to_i < TRANSIT_MS

      answered = began + seconds.to_i * 1000
      before = (seconds ? answered : @now) + RESPONSE_MS
      if held || (answered <= @now - EXPIRED_MS && !overflowing?)
        evicted_before = @now - began < TRANSIT_MS ? 0 : answered + ARRIVAL_MS
        before = [before, [@now - EXPIRED_MS, evicted_before].max].min
      end
      @expired_before = [@expired_before, before].max
    end

    def burst?
      agent = request.user_agent.to_s
      return false if @all.empty? && !agent.start_with?('Mozilla/')

      # The cookie store gives the session's cookie a new value in every response, so the address counts instead.
      !admit([@all.keys.grep_v(/\Atidemark\./), agent, request.ip].hash, @last_time)
    end

    # Counts one more cookie for a browser, unless too many were issued after `since`.
    def admit(key, since)
      since = [since, @now - TOKEN_SECONDS * 1000].max
      LOCK.synchronize do
        times = ISSUED.delete(key).to_a
        has_room = times.count { |time| time > since } < MAX_CONCURRENT
        ISSUED[key] = has_room ? [*times, began_at].max(MAX_CONCURRENT) : times
        ISSUED.shift if ISSUED.size > MAX_BROWSERS
        has_room
      end
    end
  end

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
    cookies = Cookies.new(request)
    in_header = env['HTTP_TIDEMARK_TOKEN'].to_s.b.split(/[\s,]+/).grep(TOKEN)
    held = cookies.tokens | in_header
    unsure = credentials?(request)
    may_write = !(request.get? || request.head? || request.options?)
    expired = "uncertain-before-#{cookies.expired_before}" if cookies.expired_before.positive?
    needs = [unsure ? 'unsure' : 'none', *('latest' if may_write), *expired]
    ActiveRecord::Base.connection_pool.with_connection do |db|
      db.execute("SET tidemark.token = #{db.quote((needs + held).join(','))}")
      before = unsure || expired || held.many? ? self.class.current_token(db) : held.first
      status, headers, body = @app.call(env)
      token = self.class.current_token(db)
      response = Rack::Response::Raw.new(status, headers)
      can_wait = token == before || (unsure && held.empty? && !may_write)
      stays = token == 'none' || (can_wait && shared?(request, response))
      hand_over(response, token, token != before, cookies, in_header) unless stays
      [status, headers, body]
    ensure
      db.execute('RESET tidemark.token')
    end
  end

  private

  def credentials?(request)
    names = request.env.filter_map { |name, value| name[5..].tr('_', '-') if name.start_with?('HTTP_') && value != '' }
    names += request.query_string.b.scan(/(?:^|&)([^&=]+)=[^&]/).map { |(name)| CGI.unescape(name).b }
    names.grep(CREDENTIAL).grep_v(NO_LOGIN).any?
  end

  def shared?(request, response)
    lifetime = request.has_header?('HTTP_AUTHORIZATION') ? 's-maxage' : '(s-maxage|max-age)'
    response.cache_control&.match?(/\A(?!.*(private|no-store)).*(public|#{lifetime}=[1-9])/) ||
      response.headers.any? { |name, value| name.match?(FOR_CDN) && value.to_s.match?(/max-age=[1-9]/) }
  end

  # Chromium evicts a cookie of low priority before the login's. Rack does not know that attribute.
  def set_cookies(response, cookies, secure)
    lines = cookies.map do |name, value, seconds|
      ["#{name}=#{value}; Max-Age=#{seconds}; Path=/; HttpOnly; SameSite=Lax",
       *('Secure' if secure), *('Priority=Low' if seconds == Cookies::TOKEN_SECONDS)].join('; ')
    end
    all = [*response.set_cookie_header, *lines]
    response.set_cookie_header = Rack.release.to_i >= 3 ? all : all.join("\n")
  end

  def hand_over(response, token, is_new, cookies, in_header)
    lines = is_new || cookies.short.many? ? cookies.issue(token, is_new) : []
    replaced = in_header - [token]
    return unless is_new || lines.any? || in_header.many?

    response.set_header('tidemark-token', token)
    response.set_header('tidemark-token-replaces', replaced.map { |old| old[-8..] }.join(','))
    set_cookies(response, lines, cookies.request.ssl?) if lines.any?
    response.cache_control = 'private, no-cache' unless response.cache_control&.match?(/private|no-store/)
    response.headers.keys.grep(FOR_CDN).each { |name| response.delete_header(name) }
  end
end

Rails.application.config.middleware.insert_after ActionDispatch::Executor, TidemarkTokens
