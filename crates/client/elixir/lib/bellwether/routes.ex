defmodule Bellwether.Routes do
  @moduledoc false
  # Which subscriptions a message reaches.
  #
  # `Phoenix.PubSub.subscribe/2` only writes its topic into a registry; no adapter learns of it. So the adapter receives
  # the whole instance, and does the reverse of what a node does with a pattern: from the topic of a message it derives
  # the few names under which it may be wanted, and looks each up. The number of subscriptions plays no part in that.

  alias Bellwether.Catalogue

  @max_topic_bytes 240
  @max_levels 16
  @escaped "elixir:"

  @severities for {severity, words} <- [
                    info: ~w(info trace debug notice low p4 p5 5 6 7 10 20 30),
                    warning: ~w(warning warn medium p3 4 40),
                    error: ~w(error err p2 3 50),
                    critical: ~w(critical crit alert emergency emerg panic fatal high p1 0 1 2 60)
                  ],
                  word <- words,
                  into: %{},
                  do: {word, "system_alerts:#{severity}"}

  # A spelling has one placeholder at most. It becomes `:name`, and a wildcard `:one` or `:rest`.
  levels = fn template ->
    for level <- String.split(template, ":") do
      case level do
        "{" <> _ -> :name
        "+" -> :one
        "*" -> :rest
        text -> text
      end
    end
  end

  by_instance = fn rules ->
    Map.new(Catalogue.instances(), fn instance ->
      {instance, Enum.flat_map(Enum.filter(Catalogue.spellings(), &(&1.instance == instance)), rules)}
    end)
  end

  # Rules are pairs: the levels to match, and those of the result.
  @names by_instance.(&for pattern <- &1.receives, pattern != &1.spelling, do: {levels.(pattern), levels.(&1.spelling)})
  @topics by_instance.(&if &1.spelling == &1.topic, do: [], else: [{levels.(&1.spelling), levels.(&1.topic)}])
  @alert_aliases for {name, topic} <- @topics[:alerts], do: {topic, name}

  @doc """
  The topic on which the mesh delivers a broadcast. Phoenix allows any binary; one that is no topic of the mesh is
  replaced by its hash.
  """
  @spec topic(Catalogue.instance(), binary()) :: String.t()
  def topic(instance, name) do
    levels = :binary.split(name, ":", [:global])

    cond do
      not valid?(name, levels) -> @escaped <> Base.encode16(:crypto.hash(:sha256, name), case: :lower)
      # No store can have these names, so they are not in an alias.
      match?([_, "cluster"], levels) or match?([_, "$" <> _], levels) -> name
      true -> List.first(results(@topics[instance], levels), levels) |> Enum.join(":")
    end
  end

  @spec escaped?(String.t()) :: boolean()
  def escaped?(topic), do: String.starts_with?(topic, @escaped)

  @doc "The names under which subscriptions receive a message. The payload may name a severity or a store."
  @spec names(Catalogue.instance(), String.t(), String.t(), term()) :: [String.t()]
  def names(instance, topic, event, payload) do
    levels = :binary.split(topic, ":", [:global])

    # The health of the cluster is not that of a store with the name `cluster`.
    others = Enum.flat_map(others(instance, levels, event, payload), &with_wildcards/1) -- ["store_health:cluster"]
    Enum.uniq(["*" | with_wildcards(levels)] ++ others)
  end

  defp others(:alerts, levels, event, payload) do
    case severity(levels, event, payload) do
      {:own, topic} -> with_aliases(levels) ++ with_aliases(String.split(topic, ":"))
      {:of_topic, topic} -> results(@names[:alerts], levels) ++ with_aliases(String.split(topic, ":"))
      nil -> results(@names[:alerts], levels)
    end
  end

  # What concerns a store also reaches those who watch the health of its subscriptions.
  defp others(:health, levels, _event, payload) do
    fields = if is_map(payload), do: payload, else: %{}
    subject = Enum.find([fields["subscription_name"], fields["component"], fields["check_name"]], "", &is_binary/1)
    of_store = for store <- store(levels, fields), do: ["subscription_health", level(store), level(subject)]
    of_store ++ results(@names[:health], levels)
  end

  defp others(instance, levels, _event, _payload), do: results(@names[instance], levels)

  defp store([store, "health"], _fields) when store not in ["cluster", "subscription_health"], do: [store]
  defp store(["component_health"], %{"details" => %{"store_id" => store}}) when is_binary(store), do: [store]
  defp store(_levels, _fields), do: []

  defp level(""), do: "unknown"
  defp level(text) when text in ["*", "+"], do: "_"
  defp level(text), do: String.replace(text, ":", "_")

  defp valid?(name, levels) do
    byte_size(name) <= @max_topic_bytes and length(levels) <= @max_levels and not String.starts_with?(name, "$") and
      not Enum.any?(levels, &(&1 in ["", "*", "+"])) and printable?(name)
  end

  defp printable?(<<char::utf8, rest::binary>>) when char in 0x20..0x7E or char > 0x9F, do: printable?(rest)
  defp printable?(rest), do: rest == ""

  # An alert goes to the subscribers of its own severity, whatever its topic. An unknown word counts as an error.
  defp severity(levels, event, payload) do
    given = is_map(payload) && payload["severity"]
    of_topic = with ["system_alerts", word] <- levels, do: @severities[String.downcase(word)], else: (_ -> nil)

    cond do
      event in ["system_alert", "critical_alert"] and (is_binary(given) or is_number(given)) ->
        {:own, Map.get(@severities, String.downcase(to_string(given)), "system_alerts:error")}

      event == "critical_alert" and is_map(payload) ->
        {:own, of_topic || "system_alerts:critical"}

      true ->
        of_topic && {:of_topic, of_topic}
    end
  end

  defp with_aliases(levels), do: [levels | results(@alert_aliases, levels)]

  # `a:b:c` gives `a:*`, `a:b:*` and itself.
  defp with_wildcards([first | levels]), do: with_wildcards(levels, first)
  defp with_wildcards([], name), do: [name]
  defp with_wildcards([level | levels], start), do: [start <> ":*" | with_wildcards(levels, start <> ":" <> level)]

  defp results(rules, levels) do
    for {pattern, result} <- rules, {:ok, name} <- [match(pattern, levels, nil)] do
      Enum.map(result, fn
        :name -> name
        :rest -> "*"
        text -> text
      end)
    end
  end

  defp match([], [], name), do: {:ok, name}
  defp match([:rest], [_ | _], name), do: {:ok, name}
  defp match([:name | pattern], [level | levels], _name), do: match(pattern, levels, level)
  defp match([wanted | pattern], [level | levels], name) when wanted in [:one, level], do: match(pattern, levels, name)
  defp match(_pattern, _levels, _name), do: :error
end
