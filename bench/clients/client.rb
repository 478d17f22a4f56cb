# Active Record, with its defaults. See programs.mjs.
require 'active_record'

def model(name, url)
  model = Object.const_set(name, Class.new(ActiveRecord::Base))
  model.table_name = 'notes'
  model.establish_connection(url)
  model
end

writer = ENV['WRITE_URL'] && model(:Written, ENV['WRITE_URL'])
reader = model(:Read, ENV.fetch('READ_URL'))

found = ENV.fetch('IDS').split.map(&:to_i).count do |id|
  if id.odd?
    writer&.transaction { writer.find_or_create_by!(id: id) }
  else
    writer&.create!(id: id)
  end
  # Rails takes a connection from the pool for each request.
  reader.connection_pool.with_connection { reader.find_by(id: id) }
end
puts found
