# Measures two adapters in one VM, each at a node of its own. Needs the program `bellwether` in PATH:
#
#     mix test scripts/bench.exs

defmodule Bellwether.Bench do
  use ExUnit.Case

  import Bellwether.Test.Lab

  alias Phoenix.PubSub

  @messages 200_000
  # Fewer than a node buffers for a subscription, so that none is lost.
  @burst 20_000
  @round_trips 5000

  test "rate and latency" do
    {a, b} = two()
    {here, there} = {pubsub(a), pubsub(b)}
    PubSub.subscribe(there, "orders:new")
    order = fn n -> {:order_placed, %{number: n, customer: "customer-17", state: :paid, items: [1, 2, 3]}} end

    {us, _} =
      :timer.tc(fn ->
        for burst <- Enum.chunk_every(1..@messages, @burst) do
          spawn_link(fn -> Enum.each(burst, &(:ok = PubSub.broadcast(here, "orders:new", order.(&1)))) end)
          Enum.each(burst, fn n -> {:order_placed, %{number: ^n}} = next() end)
        end
      end)

    IO.puts("\n#{div(@messages * 1_000_000, us)} messages/s")
    trip = fn n -> elem(:timer.tc(fn -> PubSub.broadcast(here, "orders:new", order.(n)) && next() end), 0) end
    times = Enum.sort(Enum.map(1..@round_trips, trip))

    [median, high] = for percent <- [50, 99], do: Enum.at(times, div(@round_trips * percent, 100))
    IO.puts("latency: median #{median} µs, 99 % #{high} µs")
  end
end
