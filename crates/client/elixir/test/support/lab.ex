defmodule Bellwether.Test.Lab do
  @moduledoc """
  Real nodes and adapters for one test. All of them end with it. The nodes of a test have a secret of their own, and on
  Linux a loopback address of their own, so that they never meet those of another test.
  """

  import ExUnit.Assertions
  import ExUnit.Callbacks

  alias Bellwether.{Address, HTTP}

  # The node is killed when the input closes, as it does when the test or its VM ends. A line on the input is a signal.
  @run ~S"""
  exec 3<&0
  bellwether "$@" >>"$LOG" 2>&1 & node=$!
  (while read -r signal; do kill -s "$signal" $node; done; kill -s KILL $node) <&3 >/dev/null 2>&1 &
  wait $node 2>/dev/null
  """

  @typedoc "`url` is that of the Unix socket, which a restart keeps."
  @type t :: %{name: String.t(), folder: Path.t(), url: String.t(), port: port() | nil, gossip: String.t() | nil}

  @doc "A folder with a short path, as sockets need it."
  @spec folder() :: Path.t()
  def folder do
    folder = Path.join(System.tmp_dir!(), "bw-" <> Base.encode16(:crypto.strong_rand_bytes(6)))
    File.mkdir_p!(folder)
    on_exit(fn -> File.rm_rf(folder) end)
    folder
  end

  @doc "Prepares a node. Unless `config` has a table `[reporters]`, it publishes nothing by itself."
  @spec plan(String.t(), String.t()) :: t()
  def plan(name, config \\ "") do
    folder = folder()
    quiet = "[reporters]\n" <> Enum.map_join(~w(system health metrics members instances), &"#{&1} = false\n")
    File.write!(Path.join(folder, "node.toml"), if(config =~ "[reporters]", do: config, else: "#{config}\n#{quiet}"))
    %{name: name, folder: folder, url: "unix:#{folder}/http.sock", port: nil, gossip: nil}
  end

  @doc "Starts a node, and waits until it is ready. Options: `:seed`, another node, `:listen`, and `secret: false`."
  @spec start(t(), keyword()) :: t()
  def start(node, options \\ []) do
    arguments =
      ~w(start --listen #{options[:listen] || "#{host()}:0"} --http #{host()}:0 --name) ++
        [node.name, "--data-dir", "#{node.folder}/data", "--config", "#{node.folder}/node.toml"] ++
        ["--socket", "#{node.folder}/http.sock"] ++ if(options[:seed], do: ["--seed", options[:seed].gossip], else: [])

    secret = if options[:secret] == false, do: false, else: ~c"#{secret()}"
    environment = [{~c"LOG", ~c"#{node.folder}/log"}, {~c"SECRET_KEY_BASE", secret}, {~c"BELLWETHER_NODE", false}]

    port =
      Port.open({:spawn_executable, "/bin/sh"}, [:exit_status, args: ["-c", @run, "sh" | arguments], env: environment])

    eventually(fn -> match?({:ok, _}, request(node, "GET", "/readyz")) end, fn -> log(node) end)
    {:ok, members} = request(node, "GET", "/v1/members")
    %{node | port: port, gossip: Enum.find(members, &(&1["state"] == "self"))["address"]}
  end

  @doc "An address for `:listen`, below the ports that the system assigns: it stays free during a restart."
  @spec free_address() :: String.t()
  def free_address do
    port = Enum.random(12_000..31_999)

    case :gen_udp.open(port, ip: ip()) do
      {:ok, socket} -> with :ok <- :gen_udp.close(socket), do: "#{host()}:#{port}"
      {:error, :eaddrinuse} -> free_address()
    end
  end

  @spec one(String.t()) :: t()
  def one(config \\ ""), do: start(plan("a", config))

  @spec two(String.t()) :: {t(), t()}
  def two(config \\ "") do
    a = one(config)
    {a, join(plan("b", config), a)}
  end

  @doc "A node with access control. The test may use its socket; the principal `throttled` has a rate limit."
  @spec guarded() :: t()
  def guarded do
    {uid, 0} = System.cmd("id", ["-u"])

    one("""
    [access]
    [[access.principals]]
    name = "test"
    uid = [#{String.trim(uid)}]
    look = true
    allow_publish = ["*"]
    allow_subscribe = ["*"]
    [[access.principals]]
    name = "throttled"
    limits.messages_per_second = 100
    """)
  end

  @doc "A token that may publish and receive on these topics."
  @spec token(t(), String.t(), String.t()) :: String.t()
  def token(node, name, topics),
    do: command(node, ~w(token new --name #{name} --allow-publish #{topics} --allow-subscribe #{topics}))

  @doc "Starts a node, and waits until it is linked with the other in both directions."
  @spec join(t(), t()) :: t()
  def join(node, other) do
    node = start(node, seed: other)

    for {one, peer} <- [{node, other}, {other, node}] do
      eventually(fn ->
        {:ok, members} = request(one, "GET", "/v1/members")
        Enum.any?(members, &(&1["address"] == peer.gossip and &1["in"] and &1["out"]))
      end)
    end

    node
  end

  @doc ~s(Sends `"TERM"` or `"KILL"`, and waits until the node has ended.)
  @spec stop(t(), String.t()) :: t()
  def stop(%{port: port} = node, signal) do
    Port.command(port, signal <> "\n")
    assert_receive {^port, {:exit_status, _}}
    %{node | port: nil}
  end

  @doc "The node's address on TCP."
  @spec http(t()) :: String.t()
  def http(node) do
    eventually(fn -> log(node) =~ ~r/http="?\S*127/ end, fn -> log(node) end)
    [_, address] = List.last(Regex.scan(~r/http="?\S*?(127[.\d]+:\d+)/, log(node)))
    "http://#{address}"
  end

  @doc "Runs a command of the program at a node, checks its exit code, and returns its output."
  @spec command(t(), [String.t()], non_neg_integer()) :: String.t()
  def command(node, arguments, code \\ 0) do
    assert {output, ^code} =
             System.cmd("bellwether", arguments, env: [{"BELLWETHER_NODE", node.url}, {"SECRET_KEY_BASE", secret()}])

    output
  end

  @spec request(t(), String.t(), String.t(), iodata()) :: {:ok, term()} | {:error, Bellwether.Error.t()}
  def request(node, method, path, body \\ ""), do: HTTP.once(Address.new!(node: node.url), {method, path, [], body})

  @doc "Publishes as a program in another language does: maps with the fields of a line, or their JSON."
  @spec publish(t(), [map() | String.t()]) :: :ok
  def publish(node, lines) do
    address = Address.new!(node: node.url)
    {:ok, socket} = HTTP.connect(address)
    body = for line <- lines, do: [if(is_map(line), do: JSON.encode!(line), else: line), ?\n]

    {:ok, 200, answer} =
      HTTP.request(socket, address, {"POST", "/v1/publish", [{"content-type", "application/x-ndjson"}], body})

    assert answer =~ ~s("failed":0)
    :gen_tcp.close(socket)
  end

  @doc "The messages that a node delivers for a pattern, from the first one to the one with the event `end`."
  @spec retained(t(), String.t()) :: [map()]
  def retained(node, pattern) do
    address = Address.new!(node: node.url)
    {:ok, socket} = HTTP.connect(address)

    {:ok, chunks} =
      HTTP.stream(
        socket,
        address,
        "/v1/subscribe?" <>
          URI.encode_query(
            from: "earliest",
            pattern: pattern,
            pattern: hd(String.split(pattern, "/")) <> "/the:end:of:it"
          )
      )

    lines = read(socket, chunks, "")
    :gen_tcp.close(socket)
    for line <- lines, %{"id" => _} = message <- [JSON.decode!(line)], message["event"] != "end", do: message
  end

  defp read(socket, chunks, text) do
    if text =~ ~s("event":"end") and String.ends_with?(text, "\n") do
      String.split(text, "\n", trim: true)
    else
      {:ok, bytes} = :gen_tcp.recv(socket, 0, 30_000)
      {:ok, content, chunks} = HTTP.unchunk(chunks, bytes)
      read(socket, chunks, text <> IO.iodata_to_binary(content))
    end
  end

  @doc "Starts a Phoenix.PubSub at a node, and returns its name. Without `:name` or `:instance`, it is on `events`."
  @spec pubsub(%{url: String.t()}, keyword()) :: atom()
  def pubsub(node, options \\ []) do
    defaults = [name: :"pubsub_#{System.unique_integer([:positive])}", adapter: Bellwether.PubSub, node: node.url]
    options = Keyword.merge(if(options[:name], do: defaults, else: defaults ++ [instance: :events]), options)
    start_supervised!({Phoenix.PubSub, options}, id: options[:name])
    options[:name]
  end

  @doc "The next message of the test process."
  @spec next() :: term()
  def next do
    assert_receive message
    message
  end

  @doc "The messages of the test process before this one."
  @spec until(term()) :: [term()]
  def until(last), do: Stream.repeatedly(&next/0) |> Enum.take_while(&(&1 != last))

  @spec eventually((-> any()), (-> String.t())) :: any()
  def eventually(condition, explain \\ fn -> "" end),
    do: eventually(condition, explain, System.monotonic_time(:second) + 30)

  defp eventually(condition, explain, deadline) do
    with failed when failed in [nil, false] <- condition.() do
      if System.monotonic_time(:second) > deadline, do: flunk("the condition has not come true\n" <> explain.())
      Process.sleep(10)
      eventually(condition, explain, deadline)
    end
  end

  defp secret, do: of_test(:secret, fn -> Base.encode16(:crypto.strong_rand_bytes(32)) end)

  defp ip do
    of_test(:ip, fn ->
      if :os.type() == {:unix, :linux}, do: {127, Enum.random(1..254), Enum.random(0..255), 1}, else: {127, 0, 0, 1}
    end)
  end

  defp host, do: :inet.ntoa(ip())

  # Each test is a process, and so has a dictionary of its own.
  defp of_test(name, create) do
    value = Process.get({__MODULE__, name}) || create.()
    Process.put({__MODULE__, name}, value)
    value
  end

  defp log(node), do: with({:ok, text} <- File.read("#{node.folder}/log"), do: text, else: (_ -> ""))
end
