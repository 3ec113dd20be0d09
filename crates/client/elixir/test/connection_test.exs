defmodule Bellwether.ConnectionTest do
  use ExUnit.Case, async: true

  import Bellwether.Test.Lab
  import ExUnit.CaptureLog

  alias Bellwether.{Address, HTTP, Settings}
  alias Phoenix.PubSub

  test "a wrong option is named, with what would be right" do
    for {options, words} <- [
          {[name: MyApp.PubSub],
           "MyApp.PubSub does not name an instance, as :ex_esdb_health does: add the option :instance"},
          {[instance: "health"], ~s(:instance must be one of :events, :system)},
          {[url: "x"], ":ex_esdb_health: there is no option :url; there are :instance, :node"},
          {[max_mailbox: 0], ":max_mailbox must be a positive integer, not 0"},
          {[patterns: "a:*"], ":patterns must be a list of up to 256 strings"},
          {[node: "127.0.0.1:7480"], ~s(the node is at "http://HOST:PORT" or "unix:PATH")},
          {[node: "https://localhost:7480"], ~s(not at "https://localhost:7480")},
          {[node: :a@host], "not at :a@host"},
          {[node: "http://me:hush@localhost"], "cannot have a user or password"},
          {[node: "http://me:hush #@localhost"], "cannot have a user or password"},
          {[node: "me:hush@localhost:7480"], "cannot have a user or password"},
          {[node: "http://localhost/?token=hush"], ~s(not at "http://localhost/?…")},
          {[node: "unix:/" <> String.duplicate("a", 107)], "has 108"},
          {[token: "hush\r\nx-more: 1"], "the token must be one line"},
          {[token: "hush", token_file: "f"], "either :token or :token_file"},
          {[token_file: "/nowhere/token"], ~s(cannot read the token file "/nowhere/token": no such file)}
        ] do
      error = assert_raise ArgumentError, fn -> Settings.new!(Keyword.merge([name: :ex_esdb_health], options)) end
      assert error.message =~ words
      refute error.message =~ "hush"
    end

    refute inspect(Bellwether.PubSub.child_spec(name: :ex_esdb_health, adapter_name: A, token: "hush")) =~ "hush"
    assert %{host: {0, 0, 0, 0, 0, 0, 0, 1}, authority: "[::1]:1"} = Address.new!(node: "http://[::1]:1/\n")
  end

  test "a token file is read however it was saved" do
    file = Path.join(folder(), "token")
    utf16 = <<0xFF, 0xFE>> <> :unicode.characters_to_binary("abc\r\n", :utf8, {:utf16, :little})

    for saved <- ["abc", "abc\n", "\uFEFFabc\r\n\r\n", " abc\u00A0", utf16] do
      File.write!(file, saved)
      assert Address.token(Address.new!(token_file: file)) == {:ok, "abc"}
    end

    File.write!(file, "")
    assert_raise ArgumentError, ~r/must be one line/, fn -> Address.new!(token_file: file) end
  end

  test "a chunked body is the same wherever it is cut" do
    body = "3\r\na\r\n\r\n10\r\n0123456789abcdef\r\n0\r\n\r\n"

    for at <- 0..byte_size(body), <<first::binary-size(^at), second::binary>> = body do
      assert {:ok, start, chunks} = HTTP.unchunk({:size, ""}, first)
      assert {:ok, rest, :done} = HTTP.unchunk(chunks, second)
      assert IO.iodata_to_binary([start, rest]) == "a\r\n0123456789abcdef"
    end

    for bad <- ["x\r\n", "-1\r\n", String.duplicate("1", 18)], do: assert(HTTP.unchunk({:size, ""}, bad) == :error)
  end

  test "a pattern that the node refuses stops the start" do
    assert_raise RuntimeError, ~r/a::b/, fn -> pubsub(one(), patterns: ["a::b"]) end
  end

  test "a token limits what is published and received, and refusals are reported" do
    node = guarded()
    limited = pubsub(%{url: http(node)}, token: token(node, "web", "events:open:*"))
    other = pubsub(node)
    for topic <- ["open:1", "closed", "$bellwether"], do: PubSub.subscribe(limited, topic)
    for topic <- ["closed", "open:1"], do: PubSub.broadcast(other, topic, topic)
    assert next() == "open:1"

    log =
      capture_log(fn ->
        assert PubSub.broadcast(limited, "forbidden", 1) == :ok
        assert next() == {:bellwether_unsent, %{pubsub: limited, topic: "forbidden", reason: :denied, count: 1}}
      end)

    assert log =~ ~s{could not publish messages (denied, count 1, first "forbidden")}
  end

  test "an adapter with an invalid token says so, and works once the file has a valid one" do
    node = guarded()
    file = Path.join(node.folder, "token")
    File.write!(file, "expired")
    {name, log} = with_log(fn -> pubsub(%{url: http(node)}, token_file: file) end)
    assert log =~ ~r/#{name} receives nothing from the mesh, and keeps trying: .*token/
    for topic <- ["t", "$bellwether"], do: PubSub.subscribe(name, topic)
    PubSub.broadcast(name, "u", 1)
    assert {:bellwether_unsent, %{reason: :unauthenticated}} = next()

    publish(node, [%{instance: "events", topic: "t", text: "meanwhile"}])
    File.write!(file <> ".new", token(node, "web", "events:*"))
    File.rename!(file <> ".new", file)
    assert next() == {:message, "meanwhile"}
  end

  test "messages beyond a rate limit wait, and each is published once" do
    node = guarded()
    throttled = pubsub(%{url: http(node)}, token: token(node, "throttled", "events:*"))
    PubSub.subscribe(pubsub(node), "t")
    for n <- 1..250, do: :ok = PubSub.broadcast(throttled, "t", n)
    assert Enum.sort(for _ <- 1..250, do: next()) == Enum.to_list(1..250)
    PubSub.broadcast(throttled, "t", :end)
    assert next() == :end
  end
end
