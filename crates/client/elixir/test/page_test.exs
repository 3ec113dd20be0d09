defmodule Bellwether.PageTest do
  use ExUnit.Case

  import Bellwether.Test.Lab
  import ExUnit.CaptureLog

  test "the examples of the reference run as they are printed" do
    node = one()
    Application.put_env(:bellwether, :node, node.url)
    Application.put_env(:ex_esdb_gater, :secret_key_base, "of the application")

    on_exit(fn ->
      for {app, key} <- [bellwether: :node, ex_esdb_gater: :secret_key_base, ex_esdb: :pubsub_integration],
          do: Application.delete_env(app, key)
    end)

    [["elixir", dependency] | blocks] =
      Regex.scan(~r/^```(\w+)\n(.*?)^```/ms, File.read!("../../manual/reference/elixir.md"), capture: :all_but_first)

    assert {{:bellwether, path: "../bellwether/" <> path}, []} = Code.eval_string(dependency)
    assert Path.expand("../../../" <> path) == File.cwd!()
    Enum.reduce(blocks, Code.env_for_eval([]), &run(&1, &2, node))

    losses = start_supervised!(%{id: :losses, start: {GenServer, :start_link, [MyApp.Losses, []]}})

    log =
      capture_log(fn ->
        :ok = Phoenix.PubSub.subscribe(:ex_esdb_alerts, "t")

        publish(node, [
          ~s({"instance":"alerts","topic":"t","payload":1e999}),
          %{instance: "alerts", topic: "t", text: "next"}
        ])

        assert_receive {:message, "next"}
        :sys.get_state(losses)
      end)

    assert log =~ "ex_esdb_alerts has missed 1 messages: unreadable"
  end

  test "the page about Elixir runs as it is printed" do
    node = one()
    page = File.read!("../../manual/languages/elixir.md") |> String.replace("http://127.0.0.1:7480", http(node))
    blocks = Regex.scan(~r/^```elixir\n(.*?)^```/ms, page, capture: :all_but_first)
    [_dependency, [signups], [report], [shop]] = blocks
    # Only the socket has the same address after a restart.
    [signups, report] = for source <- [signups, report], do: String.replace(source, http(node), node.url)
    host = Bellwether.Test.Host.start()
    printed = "ExUnit.start(autorun: false); ExUnit.CaptureIO.capture_io(fn -> Code.eval_string(source) end)"
    assert Bellwether.Test.Host.run(host, printed, source: shop) == "seen 1\nbilled 1\n"

    following = """
    caller = self()

    spawn(fn ->
      {:ok, output} = StringIO.open("")
      send(caller, Process.register(output, :output))
      Process.group_leader(self(), output)
      Code.eval_string(source)
    end)

    receive do: (true -> :ok)
    """

    Bellwether.Test.Host.run(host, following, source: signups)
    output = fn -> Bellwether.Test.Host.run(host, "elem(StringIO.contents(Process.whereis(:output)), 1)") end
    eventually(fn -> output.() =~ ~s(received %{user: "ann"}) end, output)
    Bellwether.Test.Host.run(host, "spawn(fn -> Code.eval_string(source) end); :ok", source: report)

    # Other languages read the reports.
    published = fn instance, text, code ->
      read = fn -> command(node, ~w(tail #{instance} --since 1h --until now --format json), code) end
      eventually(fn -> read.() =~ text end, read)
    end

    published.("logging", ~s("message":"the shop is open"), 0)
    published.("alerts", "the bank is slow", 0)
    published.("health", ~s("interval_ms":5000), 0)
    published.("metrics", "open_orders", 0)

    node |> stop("KILL") |> start()

    for payload <- [~S({"user":"\ud83d"}), "no JSON", ~s({"user":"eve"})],
        do: command(node, ~w(pub events signups:new --event signed_up) ++ [payload])

    eventually(fn -> output.() =~ ~s(received %{user: "eve"}) end, output)
    # Metrics are only in memory, so this is a new report, and the period is incomplete.
    published.("metrics", "open_orders", 1)
  end

  defp run(["elixir", "config " <> _ = source], env, _node) do
    config = Config.Reader.eval!("config.exs", "import Config\n" <> source)
    assert [_ | _] = Bellwether.HealthMonitoring.messages!(config[:ex_esdb][:health_monitoring])
    env
  end

  defp run(["elixir", source], env, _node) do
    {result, _binding, env} = Code.eval_quoted_with_env(Code.string_to_quoted!(source), [], env)

    # The supervisor has names that the next test may need.
    with {:ok, supervisor} when is_pid(supervisor) <- result,
         do: on_exit(fn -> eventually(fn -> not Process.alive?(supervisor) end) end)

    env
  end

  defp run(["sh", line], env, node) do
    assert {_, 0} = System.shell(line, env: [{"BELLWETHER_NODE", node.url}], stderr_to_stdout: true)
    env
  end
end
