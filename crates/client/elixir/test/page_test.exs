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
    [_dependency, [fleet], [shop]] = Regex.scan(~r/^```elixir\n(.*?)^```/ms, page, capture: :all_but_first)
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

    Bellwether.Test.Host.run(host, following, source: fleet)
    output = fn -> Bellwether.Test.Host.run(host, "elem(StringIO.contents(Process.whereis(:output)), 1)") end

    for text <- ["component_health_updated", "the shop is open", "the bank is slow"],
        do: eventually(fn -> output.() =~ text end, output)

    # Other languages read the log entry.
    logged = fn -> command(node, ~w(tail logging --since 1h --until now --event log_entry --format json)) end
    eventually(fn -> logged.() =~ ~s("message":"the shop is open") end, logged)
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
