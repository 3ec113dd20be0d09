Bellwether.Test.Phoenix.load()
System.find_executable("bellwether") || raise "the tests start nodes: put the program `bellwether` into PATH"

# The deadlines only end a test that has failed; they are long for busy machines.
ExUnit.start(capture_log: true, assert_receive_timeout: 30_000, timeout: 120_000, max_cases: 3)
