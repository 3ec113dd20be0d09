defmodule Bellwether.Signature do
  @moduledoc false
  # The signatures that `validate_secure_message/1` checks. There are two keys:
  #
  # - The secret of the application signs what its message modules broadcast.
  # - The own key, which never leaves this VM, signs typed messages of other programs when they arrive. It stands for
  #   the signature that the node has verified, so an application needs no secret to validate these.

  alias Bellwether.Term

  @type message :: {atom(), term()}
  @type reason :: :invalid_signature | :no_secret_configured | :unsecured_message_rejected | :invalid_format

  @doc "Creates the own key and the id of this VM, once."
  @spec create_own_key() :: :ok
  def create_own_key do
    if :persistent_term.get(__MODULE__, nil),
      do: :ok,
      else:
        :persistent_term.put(
          __MODULE__,
          {:crypto.strong_rand_bytes(32), Base.url_encode64(:crypto.strong_rand_bytes(9))}
        )
  end

  @doc "A random text of 12 characters."
  @spec vm_id() :: String.t()
  def vm_id, do: elem(:persistent_term.get(__MODULE__), 1)

  @doc "Wraps a message of this application."
  @spec sign(message()) :: {:secure_message, binary(), message()} | {:unsecured_message, message()}
  def sign(message) do
    case secret() do
      nil -> {:unsecured_message, message}
      secret -> {:secure_message, mac(secret, message), message}
    end
  end

  @doc "Records whether a typed message has arrived signed: around it, or in the `__signature__` of its struct."
  @spec vouch({atom(), struct()}, boolean(), :wrapped | :bare) :: tuple()
  def vouch(message, true, :wrapped), do: {:secure_message, mac(own_key(), message), message}
  def vouch(message, false, :wrapped), do: {:unsecured_message, message}
  def vouch({tag, struct} = message, true, :bare), do: {tag, %{struct | __signature__: mac(own_key(), message)}}
  def vouch({tag, struct}, false, :bare), do: {tag, %{struct | __signature__: :unsigned}}

  @spec validate(term()) :: {:ok, message()} | {:error, reason()}
  def validate({:secure_message, signature, message}) do
    secret = secret()

    cond do
      secret && signed?(secret, signature, message) -> {:ok, message}
      signed?(own_key(), signature, message) -> {:ok, message}
      secret -> {:error, :invalid_signature}
      true -> {:error, :no_secret_configured}
    end
  end

  def validate({:unsecured_message, message}) do
    if secret(), do: {:error, :unsecured_message_rejected}, else: {:ok, message}
  end

  def validate({tag, %{__signature__: signature} = struct}) when signature != nil do
    message = {tag, %{struct | __signature__: nil}}

    cond do
      signature == :unsigned -> validate({:unsecured_message, message})
      signed?(own_key(), signature, message) -> {:ok, message}
      true -> {:error, :invalid_signature}
    end
  end

  def validate(_other), do: {:error, :invalid_format}

  defp own_key, do: elem(:persistent_term.get(__MODULE__), 0)

  # The places and their order are those of ExESDB Gater.
  defp secret do
    given(Application.get_env(:ex_esdb_gater, :secret_key_base)) || given(System.get_env("SECRET_KEY_BASE")) ||
      given(Application.get_env(:phoenix, :secret_key_base))
  end

  defp given(secret) when secret in [nil, ""], do: nil
  defp given(secret) when is_binary(secret), do: secret
  defp given(_other), do: raise(ArgumentError, "secret_key_base must be a string")

  defp signed?(key, <<_::256>> = signature, message), do: :crypto.hash_equals(signature, mac(key, message))
  defp signed?(_key, _signature, _message), do: false

  defp mac(key, message), do: :crypto.mac(:hmac, :sha256, key, Term.encode(canonical(message)))

  # The same for sender and receiver, although the receiver has strings for atoms and pids that it does not know, and
  # another order in its maps.
  defp canonical(term) when is_boolean(term) or is_nil(term), do: term
  defp canonical(term) when is_atom(term), do: Atom.to_string(term)
  defp canonical(term) when is_pid(term) or is_reference(term) or is_port(term), do: Term.describe(term)
  defp canonical([head | tail]), do: [canonical(head) | canonical(tail)]
  defp canonical(term) when is_tuple(term), do: {:tuple, canonical(Tuple.to_list(term))}

  defp canonical(term) when is_map(term),
    do: {:map, :lists.sort(for {key, value} <- :maps.to_list(term), do: {canonical(key), canonical(value)})}

  defp canonical(term), do: term
end
