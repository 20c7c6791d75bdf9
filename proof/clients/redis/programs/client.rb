# Sidekiq for clients.py and jobs.py, which describe the arguments. Its server loads this file, too.

require "sidekiq"
require "sidekiq/api"

QUEUE = ENV.fetch("PREFIX")
SERVER = ["sidekiq", "--require", File.expand_path(__FILE__), "--queue", QUEUE, "--concurrency", "4"].freeze

$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger = Sidekiq::Logger.new($stderr, level: :warn)
Sidekiq.options[:poll_interval_average] = 1

class Report
  include Sidekiq::Worker
  sidekiq_options queue: QUEUE, retry: 0

  def perform(job)
    raise "on purpose" if job == "failing"

    # The worker is slower than the producer, so that a fault finds jobs in the queue.
    sleep 0.01
    $stdout.write("#{job}\n")
  end
end

def same(found, expected)
  raise "found #{found.inspect}, expected #{expected.inspect}" unless found == expected
end

def check
  jobs = ("a".."z").to_a
  failing = Report.perform_async("failing")
  Report.perform_bulk(jobs.zip)
  same(Sidekiq::Queue.new(QUEUE).size, jobs.size + 1)
  Report.perform_in(0.5, "scheduled")
  IO.popen(SERVER) do |server|
    same(server.each_line(chomp: true).first(jobs.size + 1).sort, [*jobs, "scheduled"].sort)
    sleep 0.1 until Sidekiq::DeadSet.new.find_job(failing)
    sleep 0.1 until Sidekiq::ProcessSet.new.any? { |process| process["queues"] == [QUEUE] }
    same(Sidekiq::Stats.new.queues[QUEUE], 0)
  ensure
    Process.kill("KILL", server.pid)
  end
end

def produce
  $stdin.each_line(chomp: true) do |job|
    Report.perform_async(job)
    $stdout.write("#{job}\n")
  rescue Redis::BaseError => e
    warn e
    sleep 0.1
    retry
  end
end

unless Sidekiq.server?
  case ARGV
  in ["sidekiq"] then check
  in ["produce"] then produce
  in ["work"] then exec(*SERVER)
  end
end
