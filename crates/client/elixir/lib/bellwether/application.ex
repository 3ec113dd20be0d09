defmodule Bellwether.Application do
  @moduledoc false
  # Supervises the outbox for helpers that are called where no adapter runs.

  use Application

  alias Bellwether.{Address, Error, Outbox, Signature}

  @impl true
  def start(_type, _arguments) do
    Signature.create_own_key()
    Supervisor.start_link([], strategy: :one_for_one, name: Bellwether.Supervisor)
  end

  @doc "Starts the outbox on first use: an application that names its node in the supervision tree needs none."
  @spec outbox() :: {:ok, atom()} | {:error, Error.t()}
  def outbox do
    Process.whereis(Outbox) ||
      Supervisor.start_child(Bellwether.Supervisor, {Outbox, name: Outbox, address: Address.new!([])})

    {:ok, Outbox}
  rescue
    error in ArgumentError -> {:error, Error.new(:bad_configuration, error.message)}
  end
end
