# Ruby's client for sentinel.py, which describes the variables.

require "redis"

$stdout.sync = true
LOGIN = { username: ENV.fetch("REDIS_USER"), password: ENV.fetch("REDIS_PASSWORD") }.freeze

def repeat(setup, role, command)
  sentinels = ENV.fetch("SENTINELS").split(",").map do |address|
    host, port = address.split(":")
    { host: host, port: port.to_i, **LOGIN }
  end
  client = Redis.new(host: ENV.fetch("MASTER_NAME"), sentinels: sentinels, role: role, ssl: true, timeout: 1, **LOGIN)
  loop do
    sleep 0.2
    client.call(command, setup)
    print "#{setup}\n"
  rescue StandardError => e
    warn "#{setup}: #{e}"
  end
end

Thread.new { repeat("redis-rb", :master, "incr") }
repeat("redis-rb-replica", :slave, "get")
