defmodule Bellwether.PubSub do
  @moduledoc """
  An adapter that carries the broadcasts of `Phoenix.PubSub` over a Bellwether mesh, through the node on this host.

      {Phoenix.PubSub, name: :ex_esdb_health, adapter: Bellwether.PubSub}

  The page `elixir.md` in the reference of the manual has the options, the forms in which messages arrive, and the
  notices about lost ones.
  """

  # The public functions but `subscribers/2` and `address/1` are the callbacks of `Phoenix.PubSub.Adapter`. That is not
  # declared, so that the package compiles without it.
  use Supervisor

  alias Bellwether.{
    Address,
    Broadcast,
    Catalogue,
    Dispatch,
    Error,
    HealthMonitoring,
    Outbox,
    Receiver,
    Routes,
    Settings
  }

  @doc "The processes of this VM that subscribe to `topic`, written exactly so."
  @spec subscribers(atom(), binary()) :: [pid()]
  def subscribers(pubsub, topic), do: for({pid, _metadata} <- Registry.lookup(pubsub, topic), do: pid)

  @type reach :: %{pubsub: atom(), joined: boolean(), unreached: [String.t()], unreached_zones: [String.t()]}

  @doc """
  The nodes and zones from which no messages arrive now. `joined` is false while the adapter lacks its node, or that node
  its mesh. Subscribers of `"$bellwether:reach"` get `{:bellwether_reach, reach}` at each change.
  """
  @spec reach(atom()) :: reach()
  defdelegate reach(pubsub), to: Bellwether.Receiver

  # The node of a running adapter, preferably of an adapter of this instance, else of an adapter that helpers use.
  @doc false
  @spec address(Catalogue.instance()) :: Address.t() | nil
  def address(instance) do
    running = for {{__MODULE__, adapter}, settings} <- :persistent_term.get(), Process.whereis(adapter), do: settings
    rank = &{&1.instance != instance, &1.pubsub != Catalogue.pubsub(&1.instance), &1.pubsub}
    if running != [], do: Enum.min_by(running, rank).address
  end

  @doc false
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    # Checked here, so that reports of supervisors print the settings, which hide the token, instead of the options.
    start = {__MODULE__, :start_link, [Keyword.fetch!(options, :adapter_name), Settings.new!(options)]}
    %{id: __MODULE__, start: start, type: :supervisor}
  end

  @doc false
  @spec start_link(atom(), Settings.t()) :: Supervisor.on_start()
  def start_link(adapter, settings) do
    with {:ok, supervisor} <- Supervisor.start_link(__MODULE__, {adapter, settings}) do
      HealthMonitoring.Publisher.adapter_started()
      {:ok, supervisor}
    end
  end

  @impl true
  def init({adapter, settings}) do
    :persistent_term.put({__MODULE__, adapter}, settings)
    on_unsent = &Dispatch.unsent(settings, &1, &2, &3)

    outbox =
      {Outbox,
       name: adapter,
       pubsub: settings.pubsub,
       address: settings.address,
       max_items: settings.max_outbox,
       on_unsent: on_unsent}

    Supervisor.init(if(settings.patterns == [], do: [outbox], else: [outbox, {Receiver, settings}]),
      strategy: :one_for_one
    )
  end

  @doc false
  @spec node_name(atom()) :: String.t()
  def node_name(adapter), do: settings(adapter).node_name

  @doc false
  @spec broadcast(atom(), binary(), term(), module()) :: :ok | {:error, Error.t()}
  def broadcast(adapter, topic, message, dispatcher) do
    settings = settings(adapter)
    broadcast = %Broadcast{topic: topic, message: message, dispatcher: dispatcher, target: nil}

    # Phoenix.PubSub delivers to the subscribers of the topic itself once this has returned.
    with {:ok, encoded} <- publish(adapter, settings, broadcast),
         do: Dispatch.local(settings, names(settings, encoded) -- [topic], broadcast)
  end

  @doc false
  @spec direct_broadcast(atom(), atom() | String.t(), binary(), term(), module()) :: :ok | {:error, Error.t()}
  def direct_broadcast(adapter, node_name, topic, message, dispatcher) do
    settings = settings(adapter)
    broadcast = %Broadcast{topic: topic, message: message, dispatcher: dispatcher, target: to_string(node_name)}

    if broadcast.target == settings.node_name do
      with {:ok, encoded} <- Broadcast.encode(broadcast, settings),
           do: Dispatch.local(settings, Enum.uniq([topic | names(settings, encoded)]), broadcast)
    else
      with {:ok, _encoded} <- publish(adapter, settings, broadcast), do: :ok
    end
  end

  defp settings(adapter), do: :persistent_term.get({__MODULE__, adapter})

  defp names(settings, encoded), do: Routes.names(settings.instance, encoded.topic, encoded.event, encoded.payload)

  # Logged, since few callers look at the result of a broadcast.
  defp publish(adapter, settings, broadcast) do
    with {:ok, encoded} <- Broadcast.encode(broadcast, settings),
         :ok <- publish_lines(adapter, broadcast.topic, encoded.lines) do
      {:ok, encoded}
    else
      {:error, error} ->
        Error.log(error, "#{inspect(settings.pubsub)} refuses a broadcast on #{inspect(broadcast.topic)}")
    end
  end

  defp publish_lines(_adapter, _topic, []), do: :ok

  defp publish_lines(adapter, topic, [line | rest]),
    do: with(:ok <- Outbox.publish(adapter, topic, line), do: publish_lines(adapter, topic, rest))
end
