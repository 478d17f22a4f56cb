# A Rails application around the manual's initializer, which is in MIDDLEWARE. It prints its port.
require 'logger'
require 'active_record/railtie'
require 'action_controller/railtie'
require 'webrick'

class App < Rails::Application
  config.root = Dir.pwd
  config.eager_load = false
  config.cache_classes = true
  config.hosts.clear
  config.logger = Logger.new($stderr, level: :fatal)
  config.log_level = :fatal
  config.secret_key_base = 'of the tests'
  initializer('tidemark') { eval(ENV.fetch('MIDDLEWARE'), TOPLEVEL_BINDING) }
end
App.initialize!
App.routes.draw do
  match 'notes/:id', to: 'notes#show', via: :all
  match 'steps/:id', to: 'steps#run', via: :all
  get 'probe', to: 'steps#probe'
  get 'holds', to: 'steps#holds'
end

class Note < ActiveRecord::Base; end

class OtherNote < ActiveRecord::Base
  self.table_name = 'notes'
  establish_connection(ENV.fetch('DATABASE_URL'))
end

DRIVERS = {}.compare_by_identity

class NotesController < ActionController::API
  def show
    Note.create!(id: params[:id]) if request.post? || params.key?(:write)
    raise 'after the write' if params.key?(:fail)

    TidemarkTokens.read_latest(params[:latest] == 'true') if params.key?(:latest)
    return stream(params[:id]) if params.key?(:stream)

    found = Note.exists?(params[:id])
    Note.connection.reconnect! if params.key?(:reconnect)
    headers[params[:says]] = 'max-age=60, public' if params.key?(:says)
    return head(found ? 200 : 404) if params.key?(:says)

    render plain: Note.connection.select_value('SHOW tidemark.last'), status: found ? 200 : 404
  end

  private

  def stream(id)
    # Without this header, Rack::ETag reads the whole body within the request.
    headers['Last-Modified'] = Time.now.httpdate
    self.response_body = Enumerator.new { |body| body << Note.where(id: id).count.to_s }
  end
end

class StepsController < ActionController::API
  # Runs the steps that the query names, and answers with the results of the reads.
  def run
    @found = []
    params[:do].split(',').each { |name| send("do_#{name}") }
    render plain: @found.join(',')
  ensure
    Note.connection_pool.checkin(@taken) if @taken
  end

  def probe
    do_latest if params.key?(:latest)
    render plain: 'alive'
  end

  # Tells whether the request has a connection after a query, and while its body is streamed.
  def holds
    Note.count
    Note.connection if params.key?(:lease)
    is_held = -> { Note.connection_pool.active_connection? ? 'held' : 'free' }
    after_query = is_held.call
    headers['Last-Modified'] = Time.now.httpdate
    headers['Releases'] = Note.respond_to?(:lease_connection).to_s
    self.response_body = Enumerator.new { |body| body << "#{after_query}, #{is_held.call}" }
  end

  private

  def do_read = @found << Note.uncached { Note.where(id: params[:id]).count }

  def do_write = Note.connection.execute("INSERT INTO notes VALUES (#{params[:id].to_i})")

  def do_transaction = Note.create!(id: params[:id])

  def do_copy
    driver = Note.connection.raw_connection
    driver.copy_data('COPY notes FROM STDIN') { driver.put_copy_data("#{params[:id]}\n") }
  end

  def do_raw = Note.connection.raw_connection.exec("INSERT INTO notes VALUES (#{params[:id].to_i})")

  def do_raw_transaction = Note.transaction { do_raw }

  def do_raw_transaction_with_cursor = Note.transaction { do_raw && Note.count }

  def do_keep = DRIVERS[Note.connection] ||= Note.connection.raw_connection

  def do_kept = DRIVERS.fetch(Note.connection).exec_params('INSERT INTO notes VALUES ($1)', [params[:id]])

  def do_other_write = OtherNote.create!(id: params[:id])

  def do_other_read = OtherNote.count

  def do_thread = Thread.new { Note.connection_pool.with_connection { do_write } }.join

  def do_latest = TidemarkTokens.read_latest(true)

  # Somebody else takes the released connection, so the request goes on with another.
  def do_release
    Note.connection_pool.release_connection
    @taken = Note.connection_pool.checkout
  end

  def do_reconnect = Note.connection.reconnect!

  def do_lose
    Note.connection.execute('SELECT pg_terminate_backend(pg_backend_pid())')
  rescue ActiveRecord::ActiveRecordError
    nil
  end

  # Rails 6.1 throws the connection away.
  def do_abort
    Note.transaction { Note.connection.execute('DO $$ BEGIN RAISE serialization_failure; END $$') }
  rescue ActiveRecord::SerializationFailure
    nil
  end
end

Rack::Handler::WEBrick.run(App, Host: '127.0.0.1', Port: 0, AccessLog: [], Logger: WEBrick::Log.new(File::NULL)) do |server|
  puts server[:Port]
  $stdout.flush
end
