using System.Text.Json.Serialization;
using ShardForge.Sql.PgCatalog;

namespace ShardForge.Sql.Session.Clients;

/// <summary>A signal to a client's session. The numbers are sent between nodes, so never reuse one.</summary>
internal enum ClientSignal
{
    None = 0,
    Cancel = 1,
    Terminate = 2,
}

/// <summary>Selects the clients of a node that match every field that is not null, to report or signal them.</summary>
/// <remarks>With <paramref name="IncludesInProcess"/>, the sessions in a node's process are selected too.</remarks>
internal sealed record ClientRequest(int? ProcessId = null, int? CancelKey = null, string? User = null, ClientSignal Signal = default,
    uint? UserOid = null, bool IncludesInProcess = false);

[JsonSerializable(typeof(ClientRequest))]
[JsonSerializable(typeof(List<ClientReport>))]
internal sealed partial class ClientJson : JsonSerializerContext;
