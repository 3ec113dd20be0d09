defmodule Bellwether.Settings do
  @moduledoc false
  # The checked options of one adapter.

  alias Bellwether.{Address, Catalogue, Signature}

  @defaults [
    patterns: ["*"],
    secure_messages: false,
    dispatcher: Phoenix.PubSub,
    dispatchers: [],
    max_mailbox: 100_000,
    max_outbox: 65_536,
    max_payload_bytes: 1024 * 1024
  ]
  @options [:instance, :node, :token, :token_file, :node_name | Keyword.keys(@defaults)]
  @options_of_phoenix [:name, :adapter, :adapter_name, :pool_size, :registry_size, :broadcast_pool_size, :group_by]
  # Of one subscription at a node.
  @max_patterns 256

  @enforce_keys [:pubsub, :instance, :address, :sender, :node_name | Keyword.keys(@defaults)]
  defstruct @enforce_keys

  @typedoc "`sender` marks the broadcasts of this adapter. It is the same after a restart of the adapter."
  @type t :: %__MODULE__{
          pubsub: atom(),
          instance: Catalogue.instance(),
          address: Address.t(),
          sender: String.t(),
          node_name: String.t(),
          patterns: [String.t()],
          secure_messages: boolean(),
          dispatcher: module(),
          dispatchers: [module()],
          max_mailbox: pos_integer(),
          max_outbox: pos_integer(),
          max_payload_bytes: pos_integer()
        }

  @spec new!(keyword()) :: t()
  def new!(options) do
    name = Keyword.fetch!(options, :name)
    for {key, value} <- options, key not in @options_of_phoenix, do: check!(name, key, value)
    given = Keyword.merge(@defaults, Keyword.take(options, Keyword.keys(@defaults)))

    struct!(
      __MODULE__,
      [
        pubsub: name,
        instance: options[:instance] || instance!(name),
        address: Address.new!(options),
        sender: "#{Signature.vm_id()}.#{:erlang.phash2(name)}",
        # A string, since an atom would arrive as one in other VMs, and Phoenix.Tracker compares the two.
        node_name: to_string(options[:node_name] || node_name())
      ] ++ Keyword.update!(given, :dispatchers, &[given[:dispatcher], Phoenix.PubSub, Phoenix.Channel.Server | &1])
    )
  end

  defp check!(name, key, _value) when key not in @options do
    raise ArgumentError, "#{inspect(name)}: there is no option #{inspect(key)}; there are #{list(@options)}"
  end

  defp check!(name, key, value) do
    {is_valid, expected} = expect(key, value)
    is_valid || raise ArgumentError, "#{inspect(name)}: #{inspect(key)} must be #{expected}, not #{inspect(value)}"
  end

  defp expect(:instance, value), do: {value in Catalogue.instances(), "one of #{list(Catalogue.instances())}"}
  defp expect(:node_name, value), do: {is_atom(value) or is_binary(value), "an atom or a string"}
  defp expect(:secure_messages, value), do: {is_boolean(value), "true or false"}
  defp expect(:dispatcher, value), do: {is_atom(value) and value != nil, "a module"}
  defp expect(:dispatchers, value), do: {is_list(value) and Enum.all?(value, &is_atom/1), "a list of modules"}

  defp expect(:patterns, value) do
    {is_list(value) and length(value) <= @max_patterns and Enum.all?(value, &is_binary/1),
     ~s(a list of up to #{@max_patterns} strings, such as ["orders:*"])}
  end

  # `Bellwether.Address` checks these, and never prints a token.
  defp expect(key, _value) when key in [:node, :token, :token_file], do: {true, ""}
  defp expect(_limit, value), do: {is_integer(value) and value > 0, "a positive integer"}

  defp instance!(name) do
    Enum.find(Catalogue.instances(), &(Catalogue.pubsub(&1) == name)) ||
      raise ArgumentError,
            "#{inspect(name)} does not name an instance, as :ex_esdb_health does: " <>
              "add the option :instance, with one of #{list(Catalogue.instances())}"
  end

  # Phoenix.Tracker tells its replicas apart by this name, so it cannot be `nonode@nohost` for all.
  defp node_name do
    {:ok, host} = :inet.gethostname()
    if Node.alive?(), do: node(), else: "#{Signature.vm_id()}@#{host}"
  end

  defp list(atoms), do: Enum.map_join(atoms, ", ", &inspect/1)
end
