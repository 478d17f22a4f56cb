# Rails middleware that carries tokens to Tidemark's proxy. See docs/proxy.md.
require 'io/wait'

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
    STAMPED = /\A\d{1,15}-\w{8}\.[\w-]{8,256}\z/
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

  # Finds out, once per process, whether a pooler mixes up the tokens of its clients.
  #
  # Process ids would only show that there is a pooler, which is safe in session mode. So a second client sets another token,
  # and the first must still have its own. In transaction mode, the second gets the connection that the first has just left, or
  # the first moves on to another. Both tokens have "latest", so they harm no client that inherits them.
  #
  # If the check fails, that holds for every token which this process sets. A request that may write then gets an uncertain token.
  module PoolerCheck
    POOLER_CHECK_SECONDS = 5
    ROUNDS = 3
    OWN_TOKEN = "SET tidemark.token = 'latest,none'"
    MIXED_TOKENS = "A pooler gives one client's tidemark.token to another, so the primary serves the reads of all requests. To use replicas " \
                   "through Tidemark's proxy, set pool_mode = session, or track_extra_parameters = IntervalStyle, tidemark.token " \
                   '(PgBouncer 1.22), and then restart the application'

    class << self
      def run(db) = @has_passed || @has_failed || check(db)

      def failed? = @has_failed

      private

      def check(db)
        db.execute(OWN_TOKEN) # Active Record connects lazily.
        # A transaction keeps its connection in any mode, so it proves nothing.
        return unless db.tidemark_driver.transaction_status == PG::PQTRANS_IDLE

        mixes_tokens?(db) ? @has_failed = true : @has_passed = true
        Rails.logger.warn("Tidemark: #{MIXED_TOKENS}") if @has_failed
      end

      def mixes_tokens?(db)
        other = PG::Connection.connect_start(db.tidemark_driver.conninfo_hash.compact)
        return false unless connects_in_time?(other)

        ROUNDS.times.any? do
          db.execute(OWN_TOKEN)
          other.send_query("SET tidemark.token = 'latest,#{RequestTokens::LOST}'")
          # Without an answer, the pool is full, and the idle first client keeps its connection.
          break false unless other.block(POOLER_CHECK_SECONDS)

          other.get_last_result
          2.times.any? { TidemarkTokens.current_token(db) != 'none' }
        end
      rescue PG::Error # No room for another connection.
        false
      ensure
        other&.close
      end

      # PG.connect also sets the encoding, and would wait without a limit for a full pool to run that statement.
      def connects_in_time?(other)
        status = PG::PGRES_POLLING_WRITING
        until [PG::PGRES_POLLING_OK, PG::PGRES_POLLING_FAILED].include?(status)
          wait = status == PG::PGRES_POLLING_READING ? :wait_readable : :wait_writable
          return false unless other.socket_io.public_send(wait, POOLER_CHECK_SECONDS)

          status = other.connect_poll
        end
        status == PG::PGRES_POLLING_OK
      end
    end
  end

  # Sets a request's tokens on each connection that it uses, and collects them before that connection leaves.
  class RequestTokens
    LOST = 'unknown-connection' # Stands for the writes of a connection whose token could not be collected.
    WRITE = /\b(insert|update|delete|merge|truncate|copy|call)\b/i
    HOUSEKEEPING = /\A(;|SELECT 1|(SET|SHOW|ROLLBACK|DISCARD)\b[^;]*)\z/ # What Active Record and this file send by themselves.
    RUNNING = Concurrent::Map.new # Not in thread locals, which ActionController::Live copies to its thread.

    # The thread or fiber to which Active Record leases a connection.
    def self.owner
      defined?(ActiveSupport::IsolatedExecutionState) ? ActiveSupport::IsolatedExecutionState.context : Thread.current
    end

    def self.current = RUNNING[owner]

    class << self
      # A new object after each use of a connection that has no request's tokens: that of another pool, or of another thread.
      # Nothing says for which request a thread works. But a write that a request has waited for began during that request.
      attr_reader :last_other_use

      # Call it before each statement.
      def prepare(db, sql)
        current&.give(db)
        return if current&.follows?(db) || HOUSEKEEPING.match?(sql.b) || !default_database?(db)

        @last_other_use = Object.new
        current&.note_other_statement(sql)
      end

      def default_database?(db)
        db.is_a?(Adapter) && db.pool.try(:db_config)&.database == ActiveRecord::Base.connection_db_config.database
      end
    end

    attr_reader :before # The token for what the client has sent, or nil until the first query.
    attr_writer :latest

    def initialize(held, expired_before, unsure, may_write)
      @pool = ActiveRecord::Base.connection_pool
      @needs = [unsure ? 'unsure' : 'none', *("uncertain-before-#{expired_before}" if expired_before.positive?), *held]
      @is_merged = unsure || expired_before.positive? || held.many?
      @latest = may_write
      @other_use = self.class.last_other_use
    end

    # Runs the request. Returns the block's result, and the token for the response, which is nil without a query.
    def follow
      outer = RUNNING.get_and_set(self.class.owner, self)
      [yield, finish]
    ensure
      outer ? RUNNING[self.class.owner] = outer : RUNNING.delete(self.class.owner)
      leave(@db)
      # Despite its name, permanent_lease? is true unless the application has leased the connection.
      @pool.release_connection if @is_kept && @pool.permanent_lease?
    end

    def follows?(db) = @is_paused || db.equal?(@db)

    def note_other_statement(sql)
      return unless WRITE.match?(sql.b)

      @lacks_latest ||= !@latest # The connection has yet to learn of the write.
      @wrote_elsewhere = @latest = true
    end

    def give(db)
      leave(db) if @lacks_latest && db.equal?(@db) && @driver.transaction_status == PG::PQTRANS_IDLE
      return if follows?(db) || !db.equal?(@pool.active_connection?)

      leave(@db)
      pause do
        PoolerCheck.run(db)
        @token ? set(db, ['none', @token, *(LOST if @is_lost)]) : set_first(db)
      end
      @db = db
      @lacks_latest = false
      @driver = db.tidemark_driver
    end

    # Rails 7.2 would release the connection after each query. Reads stay in order only on one connection.
    def keep(db) = db && db.equal?(@db) && (@is_kept = true)

    # Call it before a connection goes to its next user, who must not inherit the tokens.
    def leave(db) = collect(db) { db.disconnect! }

    # Takes the token from a connection. Yields if the connection may have kept it.
    # It bypasses the adapter, which may reconnect, and would then show the token of another connection.
    def collect(db)
      return unless db && db.equal?(@db)

      @db = nil
      @is_lost = true
      db.lock.synchronize do
        raise PG::UnableToSend, 'an abandoned query is still running' if @driver.transaction_status == PG::PQTRANS_ACTIVE

        @token = show
        @is_lost = false
        @driver.async_exec("SET tidemark.token = ''")
      end
    rescue PG::Error => e
      yield e if block_given?
    end

    # Rails may reconnect within a statement, after `give`, so the new session gets the tokens at once.
    def renew(db, &block)
      had_tokens = db.equal?(@db)
      collect(db)
      pause(&block).tap { give(db) if had_tokens }
    end

    private

    def pause
      was_paused = @is_paused
      @is_paused = true
      yield
    ensure
      @is_paused = was_paused
    end

    def set(db, tokens) = TidemarkTokens.set_tokens(db, [*('latest' if @latest), *tokens])

    def set_first(db)
      set(db, @needs)
      @token = @before = @is_merged ? TidemarkTokens.current_token(db) : @needs.last
    end

    def show
      return 'none' if PoolerCheck.failed?

      @driver.async_exec('SHOW tidemark.token').getvalue(0, 0)[TOKEN] || 'none'
    rescue PG::UndefinedObject
      'none'
    end

    # Raises if the request has left uncommitted writes.
    def finish
      db = @db
      collect(db) do |error|
        was_open = db.transaction_open?
        db.disconnect!
        raise error if was_open
      end
      used_others = @latest && !@other_use.equal?(self.class.last_other_use)
      wrote_unseen = @latest && @token && PoolerCheck.failed?
      recover if @is_lost || @wrote_elsewhere || used_others || wrote_unseen
      @token
    end

    # Only the proxy can sign a token which says that the client may have written.
    def recover
      @pool.with_connection do |db|
        db.verify!
        @token = PoolerCheck.failed? ? uncertain_behind_pooler(db) : uncertain(db)
      end
    rescue ActiveRecord::ActiveRecordError, PG::Error => e
      Rails.logger.warn("Tidemark: the response's token may lack the request's writes: #{e.message}")
    end

    def uncertain(db)
      set(db, ['none', TidemarkTokens.current_token(db), LOST])
      TidemarkTokens.current_token(db)
    end

    # The pooler keeps a transaction on one connection.
    def uncertain_behind_pooler(db)
      db.transaction do
        db.execute("SET tidemark.token = 'latest,#{LOST}'")
        db.execute('SHOW tidemark.token').getvalue(0, 0)[TOKEN] || 'none'
      end
    end
  end

  # Subscribes to the start of each statement.
  module Statements
    def self.start(_name, _id, payload)
      db = payload[:connection]
      return unless db

      payload[:name] == 'SCHEMA' ? RequestTokens.current&.give(db) : RequestTokens.prepare(db, payload[:sql].to_s)
    end

    def self.finish(*) = nil
  end

  # Rails has no callbacks for these methods.
  module Adapter
    def tidemark_driver = @raw_connection || @connection

    def raw_connection
      RequestTokens.current&.give(self)
      super.tap { |driver| driver.extend(Driver).tidemark_adapter = self }
    end

    def disconnect!
      RequestTokens.current&.collect(self)
      super
    end

    def reconnect!(**) = RequestTokens.current ? RequestTokens.current.renew(self) { super } : super

    def reset! = RequestTokens.current ? RequestTokens.current.renew(self) { super } : super
  end

  # The application may keep the result of raw_connection, and use it in a later request.
  module Driver
    attr_writer :tidemark_adapter

    %i[query exec exec_params exec_prepared async_query async_exec async_exec_params async_exec_prepared
       sync_exec sync_exec_params sync_exec_prepared send_query send_query_params send_query_prepared].each do |name|
      define_method(name) do |sql, *args, &block|
        RequestTokens.prepare(@tidemark_adapter, sql.to_s) unless RequestTokens::HOUSEKEEPING.match?(sql.to_s.b)
        super(sql, *args, &block)
      end
    end
  end

  module Pool
    # Only with_connection passes a lease, and only since Rails 7.2.
    def release_connection(*args)
      is_automatic = args.any? && respond_to?(:permanent_lease?)
      super unless is_automatic && RequestTokens.current&.keep(active_connection?)
    end

    # The callback for :checkin holds the pool's lock, so a query in it would stop all other threads.
    def checkin(db)
      RequestTokens.current&.leave(db)
      super
    end
  end

  def self.set_tokens(db, tokens)
    db.execute(PoolerCheck.failed? ? PoolerCheck::OWN_TOKEN : "SET tidemark.token = #{db.quote(tokens.join(','))}")
  end

  # Plain PostgreSQL repeats the SET, or does not know the name on a new connection.
  def self.current_token(db)
    return 'none' if PoolerCheck.failed?

    db.execute('SHOW tidemark.token').getvalue(0, 0)[TOKEN] || 'none'
  rescue ActiveRecord::StatementInvalid => e
    e.cause.is_a?(PG::UndefinedObject) ? 'none' : raise
  end

  def self.read_latest(latest)
    request = RequestTokens.current
    request&.latest = latest
    return if request && request.before.nil?

    ActiveRecord::Base.connection_pool.with_connection do |db|
      set_tokens(db, [latest ? 'latest' : 'none', current_token(db)])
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
    tokens = RequestTokens.new(held, cookies.expired_before, unsure, may_write)
    (status, headers, body), token = tokens.follow { @app.call(env) }
    return [status, headers, body] if token.nil? # Without a query, the client keeps its tokens.

    response = Rack::Response::Raw.new(status, headers)
    can_wait = token == tokens.before || (unsure && held.empty? && !may_write)
    stays = token == 'none' || (can_wait && shared?(request, response))
    hand_over(response, token, token != tokens.before, cookies, in_header) unless stays
    [status, headers, body]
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

ActiveSupport.on_load(:active_record) do
  require 'active_record/connection_adapters/postgresql_adapter'
  ActiveRecord::ConnectionAdapters::PostgreSQLAdapter.prepend(TidemarkTokens::Adapter)
  ActiveRecord::ConnectionAdapters::ConnectionPool.prepend(TidemarkTokens::Pool)
end
ActiveSupport::Notifications.subscribe('sql.active_record', TidemarkTokens::Statements)
Rails.application.config.middleware.insert_after ActionDispatch::Executor, TidemarkTokens
