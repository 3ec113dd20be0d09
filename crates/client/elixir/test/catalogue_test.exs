defmodule Bellwether.CatalogueTest do
  # Compares what the package knows of types and topics with a node.
  use ExUnit.Case, async: true

  import Bellwether.Test.Lab

  alias Bellwether.{Catalogue, Plain, Routes}

  @severities ~w(info Notice warn WARNING error err high critical fatal P1 odd) ++ [3, 40, nil]

  test "priv/catalogue.jsonl is what scripts/catalogue.exs prints" do
    lines = fn text -> for line <- String.split(text, "\n", trim: true), do: JSON.decode!(line) end
    printed = ExUnit.CaptureIO.capture_io(fn -> Code.eval_file("scripts/catalogue.exs") end)
    assert lines.(printed) == lines.(File.read!("priv/catalogue.jsonl"))
  end

  test "each constructor builds what a node accepts, and what arrives from a node has its struct" do
    node = one()

    for instance <- Catalogue.instances(), do: Phoenix.PubSub.subscribe(pubsub(node, instance: instance), "sample")
    types = Enum.filter(Catalogue.types(), & &1.family)
    assert length(types) == 36

    for type <- types do
      {:ok, example} = request(node, "GET", "/v1/catalogue/#{type.instance}/#{type.name}?form=example")
      example = Map.replace(example, "enabled", false)
      {:ok, _} = request(node, "POST", "/v1/messages/#{type.instance}/#{type.name}?topic=sample", JSON.encode!(example))
      assert {tag, %module{timestamp: %DateTime{}} = arrived} = next()
      assert {tag, module} == {type.tag, type.struct}

      required = for field <- type.fields, field.presence in [:required, :nullable], do: field.name
      required = if tag == :notification_status, do: ~w(alert_id delivery_method recipient status)a, else: required

      built =
        apply(
          type.family,
          String.to_atom(Macro.underscore(type.name)),
          Enum.map(required, &Map.fetch!(arrived, &1))
        )

      assert Map.take(built, required) == Map.take(arrived, required)
      path = "/v1/validate/#{type.instance}/#{type.name}"
      assert {:ok, %{"valid" => true}} = request(node, "POST", path, JSON.encode!(Plain.from(built)))
    end
  end

  # Goal: a name selects the same messages in `Phoenix.PubSub.subscribe/2` as at a node. Method: messages are published
  # on all known topics, and replayed by the node for each name.
  test "names and wildcards select what they select at a node" do
    node = one()
    {:ok, %{"instances" => instances}} = request(node, "GET", "/v1/catalogue")

    for %{"instance" => text, "spellings" => spellings} <- instances do
      instance = String.to_existing_atom(text)
      written = Enum.flat_map(spellings, &[&1["spelling"] | &1["receives"]])
      topics = for name <- written, level <- ["x", "y"], uniq: true, do: String.replace(name, ~r/\{\w+\}|[+*]/, level)
      topics = topics ++ ["store_health:cluster", "system_alerts:crit"]

      wildcards =
        for topic <- topics, topic =~ ":", last <- [~r/:.*/, ~r/:[^:]*$/], do: String.replace(topic, last, ":*")

      sent = Enum.flat_map(topics, &messages(text, &1))
      publish(node, sent ++ [%{instance: text, topic: "the:end:of:it", event: "end"}])

      all = retained(node, "#{text}/*")
      assert Enum.map(all, & &1["topic"]) == Enum.map(sent, &Routes.topic(instance, &1.topic))

      all =
        for message <- all,
            do: {message, Routes.names(instance, message["topic"], message["event"], message["payload"])}

      for name <- Enum.uniq(topics ++ wildcards) do
        at_node = Enum.map(retained(node, "#{text}/#{name}"), &essence/1)
        here = for {message, names} <- all, name in names, do: essence(message)
        # Unlike a node, Phoenix.PubSub never withholds an alert from the subscribers of the topic that it was sent to.
        more =
          Enum.reject(here -- at_node, fn {topic, _, _} ->
            instance == :alerts and topic == Routes.topic(instance, name)
          end)

        assert {text, name, at_node -- here, more} == {text, name, [], []}
      end
    end
  end

  defp messages("alerts", topic) when topic in ~w(node_failure x system_alerts:critical system_alerts:crit) do
    for event <- ~w(system_alert critical_alert other),
        severity <- @severities,
        do: %{instance: "alerts", topic: topic, event: event, payload: %{severity: severity}}
  end

  defp messages("health", topic) when topic in ~w(component_health x:health) do
    for payload <- [1, %{}, %{component: "x", details: %{store_id: "y"}}, %{check_name: "y"}],
        do: %{instance: "health", topic: topic, payload: payload}
  end

  defp messages(instance, topic), do: [%{instance: instance, topic: topic, payload: %{}}]

  defp essence(message), do: {message["topic"], message["event"], message["payload"]}
end
