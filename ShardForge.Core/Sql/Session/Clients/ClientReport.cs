using System.Text.Json.Serialization;

namespace ShardForge.Sql.Session.Clients;

/// <summary>A row of <c>pg_stat_activity</c>. Times are microseconds since 2000-01-01 UTC.</summary>
internal sealed record ClientReport(int ProcessId, string User, string Database, string Application)
{
    /// <summary>The node to which the client is connected, or null for this node.</summary>
    [JsonIgnore]
    public string? Node { get; init; }

    /// <summary>The role that logged in. A node of an older version reports only its name.</summary>
    public uint? UserOid { get; init; }

    public string? Address { get; init; }

    public int? Port { get; init; }

    public long? ConnectedAt { get; init; }

    public long? TransactionAt { get; init; }

    public long? QueryAt { get; init; }

    public long? StateAt { get; init; }

    public string? State { get; init; }

    public string? Query { get; init; }
}

/// <summary>A signal to a client's session. The numbers are sent between nodes, so never reuse one.</summary>
internal enum ClientSignal
{
    None = 0,
    Cancel = 1,
    Terminate = 2,
}

/// <summary>Selects the clients of a node that match every field that is not null, to report or signal them.</summary>
/// <remarks>A node of an older version does not know <paramref name="UserOid"/>, and matches by <paramref name="User"/>.</remarks>
internal sealed record ClientRequest(
    int? ProcessId = null, int? CancelKey = null, string? User = null, ClientSignal Signal = default, uint? UserOid = null);

[JsonSerializable(typeof(ClientRequest))]
[JsonSerializable(typeof(List<ClientReport>))]
internal sealed partial class ClientJson : JsonSerializerContext;
