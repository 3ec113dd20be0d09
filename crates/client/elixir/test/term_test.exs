defmodule Bellwether.TermTest do
  use ExUnit.Case, async: true

  alias Bellwether.{Plain, Term}

  defp nested(levels), do: Enum.reduce(1..levels, 0, fn _, inner -> [inner] end)
  defp unknown, do: "unknown_" <> Base.encode16(:crypto.strong_rand_bytes(8))
  defp atom_bytes(name), do: <<119, byte_size(name), name::binary>>

  defp sample do
    [
      [
        0,
        255,
        256,
        -1,
        2 ** 31,
        -(2 ** 70),
        2 ** 3000,
        1.5,
        -0.0,
        nil,
        true,
        :ä,
        String.to_atom(String.duplicate("ü", 200))
      ],
      [
        "",
        "text",
        <<255, 0>>,
        <<5::3>>,
        <<1, 2, 3::1>>,
        ~c"chars",
        [],
        [1 | 2],
        [a: 1, a: 2],
        {},
        Tuple.duplicate(1, 300)
      ],
      [
        %{},
        Map.new(1..40, &{&1, {&1}}),
        ~U[2026-01-01 00:00:00.000Z],
        MapSet.new([1]),
        self(),
        make_ref(),
        hd(Port.list())
      ]
    ]
  end

  test "terms of all kinds are read as they were written" do
    term = sample()
    assert Term.check(term) == :ok
    assert Term.decode(Term.encode(term), :this_vm) === {:ok, term}
  end

  test "an unknown atom becomes a string, and is not created" do
    name = unknown()
    assert Term.decode(<<131, 104, 2>> <> atom_bytes("ok") <> atom_bytes(name), :another_vm) == {:ok, {:ok, name}}
    assert_raise ArgumentError, fn -> String.to_existing_atom(name) end
  end

  test "a pid of an unknown node, or of another VM without a name, becomes a string" do
    name = unknown()

    assert Term.decode(<<131, 88>> <> atom_bytes(name) <> <<7::32, 0::32, 3::32>>, :another_vm) ==
             {:ok, "#PID<#{name}.7.0.3>"}

    assert Term.decode(Term.encode(self()), :another_vm) == {:ok, Term.describe(self())}
    assert {:ok, pid} = Term.decode(<<131, 88>> <> atom_bytes("known@host") <> <<7::32, 0::32, 3::32>>, :another_vm)
    assert node(pid) == :known@host
  end

  test "functions are refused by sender and receiver" do
    for function <- [&File.cwd/0, fn -> :ok end], term <- [function, %{function => 1}, [1 | function], {[function]}] do
      assert {:error, "it contains the function " <> _} = Term.check(term)
      assert Term.decode(Term.encode(term), :this_vm) == :error
    end
  end

  test "sender and receiver have the same bound on levels" do
    assert Term.check(nested(100)) == :ok
    assert Term.decode(Term.encode({nested(100)}), :this_vm) == {:ok, {nested(100)}}
    assert Plain.from(nested(100)) == nested(100)
    assert {:error, "it has more than 100 levels" <> _} = Term.check(nested(101))
    assert Term.decode(Term.encode({nested(101)}), :this_vm) == :error
  end

  test "compressed terms, false lengths, trailing bytes and keys that would collide are refused" do
    name = unknown()
    colliding = <<131, 116, 2::32>> <> atom_bytes(name) <> <<97, 1, 109, byte_size(name)::32, name::binary, 97, 2>>
    compressed = :erlang.term_to_binary(String.duplicate("a", 1000), [:compressed])

    for bytes <- ["", compressed, <<131, 108, -1::32, 106>>, <<131, 116, -1::32>>, <<131, 106, 0>>, colliding],
        do: assert(Term.decode(bytes, :this_vm) == :error)
  end

  test "no damaged term makes the reader raise" do
    bytes = Term.encode(sample())

    for at <- 0..(byte_size(bytes) - 1), <<start::binary-size(^at), byte, rest::binary>> = bytes do
      assert Term.decode(start, :this_vm) == :error
      result = Term.decode(<<start::binary, byte + 1 + :rand.uniform(254), rest::binary>>, :this_vm)
      assert result == :error or match?({:ok, _}, result)
    end
  end

  test "every term has a form in JSON" do
    assert JSON.encode!(Plain.from([(&File.cwd/0) | sample()]))

    term = %{
      1 => {:a, <<255>>},
      at: ~D[2026-01-02],
      options: [b: nil],
      twice: [c: 1, c: 2],
      error: %RuntimeError{message: "m"}
    }

    assert Plain.from(term) == %{
             "1" => ["a", "/w=="],
             "at" => "2026-01-02",
             "options" => %{"b" => nil},
             "twice" => [["c", 1], ["c", 2]],
             "error" => %{"message" => "m"}
           }
  end
end
