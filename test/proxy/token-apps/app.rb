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
App.routes.draw { match 'notes/:id', to: 'notes#show', via: :all }

class Note < ActiveRecord::Base; end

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

Rack::Handler::WEBrick.run(App, Host: '127.0.0.1', Port: 0, AccessLog: [], Logger: WEBrick::Log.new(File::NULL)) do |server|
  puts server[:Port]
  $stdout.flush
end
