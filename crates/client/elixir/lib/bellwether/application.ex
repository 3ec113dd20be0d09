defmodule Bellwether.Application do
  @moduledoc false
  # Runs the outbox for helpers that are called where no adapter runs. It connects when it is first used.

  use Application

  @impl true
  def start(_type, _arguments) do
    Bellwether.Signature.create_own_key()
    outbox = {Bellwether.Outbox, name: Bellwether.Outbox, address: Bellwether.Address.new!([])}
    Supervisor.start_link([outbox], strategy: :one_for_one, name: Bellwether.Supervisor)
  end
end
