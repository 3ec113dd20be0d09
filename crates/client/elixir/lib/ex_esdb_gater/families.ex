# Defines the nine message modules, such as `ExESDBGater.Messages.HealthMessages`, from the catalogue. For a type such
# as NodeHealth, a module has the struct `NodeHealth`, `node_health/3` and `broadcast_node_health/2`.

alias Bellwether.{Catalogue, Signature}

for {family, [%{instance: instance} | _] = types} <- Enum.group_by(Catalogue.types(), & &1.family), family != nil do
  for type <- types do
    defmodule type.struct do
      @moduledoc "The payload of `#{inspect(type.tag)}`. `bellwether catalogue #{type.name}` explains its fields."

      @derive {Inspect, except: [:__signature__]}
      defstruct for(field <- type.fields, do: {field.name, field.default}) ++ [__signature__: nil]

      @type t :: %__MODULE__{}
    end
  end

  defmodule family do
    @moduledoc "The typed messages of `#{inspect(Catalogue.pubsub(instance))}`."

    @compile {:no_warn_undefined, Phoenix.PubSub}

    for type <- types do
      name = Macro.underscore(type.name)
      filled = for field <- type.fields, field.presence == :filled or field.name == :pid, do: field.name

      # The required fields, in the order of ExESDB Gater's arguments.
      required =
        case type.name do
          "NotificationStatus" -> [:alert_id, :delivery_method, :recipient, :status]
          _ -> for field <- type.fields, field.presence in [:required, :nullable], do: field.name
        end

      arguments = Enum.map(required, &Macro.var(&1, __MODULE__))
      terms = Enum.map(required, fn _ -> quote(do: term()) end)

      @doc "Builds a `#{inspect(type.struct)}`. The options are its other fields."
      @spec unquote(:"#{name}")(unquote_splicing(terms), keyword()) :: unquote(type.struct).t()
      def unquote(:"#{name}")(unquote_splicing(arguments), options \\ []) do
        ExESDBGater.MessageHelpers.build(
          unquote(type.struct),
          unquote(Enum.zip(required, arguments)),
          options,
          unquote(filled)
        )
      end

      @doc "Broadcasts `{#{inspect(type.tag)}, payload}` with `secure_broadcast/2`."
      @spec unquote(:"broadcast_#{name}")(String.t(), unquote(type.struct).t()) :: :ok | {:error, term()}
      def unquote(:"broadcast_#{name}")(topic, payload) when is_struct(payload, unquote(type.struct)),
        do: secure_broadcast(topic, {unquote(type.tag), payload})
    end

    @doc """
    Broadcasts `{:secure_message, signature, message}`, or `{:unsecured_message, message}` if the application has no
    secret.
    """
    @spec secure_broadcast(String.t(), Signature.message()) :: :ok | {:error, term()}
    def secure_broadcast(topic, message) when is_binary(topic),
      do: Phoenix.PubSub.broadcast(unquote(Catalogue.pubsub(instance)), topic, Signature.sign(message))

    @doc "Checks the signature of a message that has arrived, and returns it as `{tag, payload}`."
    @spec validate_secure_message(term()) :: {:ok, Signature.message()} | {:error, Signature.reason()}
    defdelegate validate_secure_message(message), to: Signature, as: :validate
  end
end
