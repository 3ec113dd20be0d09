# elixir.exs MODULES FROM TO WAY BYTES SECONDS broadcasts at one node, and prints how many messages arrive at another in a second.
#
# MODULES is the folder with the package as it is compiled for tests. With the way `publish`, each message is awaited at the other node.
[modules, from, to, way, bytes, seconds] = System.argv()
Code.prepend_path(modules)
Bellwether.Test.Phoenix.load()
{:ok, _} = Application.ensure_all_started(:bellwether)

defmodule Load do
  def repeat_until(deadline, burst, count) do
    if System.monotonic_time(:millisecond) < deadline, do: repeat_until(deadline, burst, count + burst.()), else: count
  end

  def burst(order, length) do
    for _ <- 1..length, do: :ok = Phoenix.PubSub.broadcast(:here, "orders:new", order)

    for _ <- 1..length do
      receive do
        {:order_placed, _} -> :ok
      after
        10_000 -> raise "a message has not arrived"
      end
    end

    length
  end
end

for {name, node} <- [here: from, there: to] do
  options = [name: name, adapter: Bellwether.PubSub, node: node, instance: :events]
  {:ok, _} = Supervisor.start_link([{Phoenix.PubSub, options}], strategy: :one_for_one)
end

:ok = Phoenix.PubSub.subscribe(:there, "orders:new")
bytes = String.to_integer(bytes)
order = {:order_placed, %{number: 7, note: String.duplicate("x", bytes)}}
# Fewer than a node buffers for a subscription, so that none is lost.
length = if way == "publish", do: 1, else: min(5000, div(4_000_000, bytes))
burst = fn -> Load.burst(order, length) end
# Modules are loaded at their first use.
burst.()
{seconds, _} = Float.parse(seconds)
deadline = System.monotonic_time(:millisecond) + round(1000 * seconds)
{microseconds, count} = :timer.tc(fn -> Load.repeat_until(deadline, burst, 0) end)
IO.puts(div(count * 1_000_000, microseconds))
