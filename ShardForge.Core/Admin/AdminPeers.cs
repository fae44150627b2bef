using System.Buffers.Binary;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Admin;

/// <summary>The peer service through which a node collects reports and lock lists from the other nodes.</summary>
/// <remarks><code>
/// question | version 1 | question 1 |
/// answer   | JSON, UTF-8: <see cref="NodeReport"/>, or a list of <see cref="LockOverview"/> or of <see cref="SessionLockList"/>;
///            empty if the question is unknown or the caller is not a member
/// </code>
/// A node of an older build has no handler for the service, and is asked again each time. The only version is 1.
/// </remarks>
internal sealed class AdminPeers(IAdminHost host) : IPeerRequestHandler
{
    private const byte Version = 1;

    public static byte[] Encode(AdminQuestion question) => [Version, (byte)question];

    /// <summary>Encodes the request to cancel a job, whose id follows the question as 8 little-endian bytes.</summary>
    public static byte[] EncodeCancel(long id)
    {
        byte[] request = [.. Encode(AdminQuestion.CancelTask), .. new byte[sizeof(long)]];
        BinaryPrimitives.WriteInt64LittleEndian(request.AsSpan(2), id);
        return request;
    }

    public static byte[] Encode(ServiceReport report) =>
        [.. Encode(AdminQuestion.Services), .. JsonSerializer.SerializeToUtf8Bytes(report, AdminJson.Default.ServiceReport)];

    /// <summary>Sends a question to another node. Returns null if that node is disconnected, too old, or does not answer.</summary>
    public static async Task<byte[]?> AskAsync(
        PeerNetwork network, string nodeId, ReadOnlyMemory<byte> question, TimeSpan timeout, CancellationToken cancellationToken)
    {
        try
        {
            using PeerBuffer answer = await network.SendAsync(
                nodeId, PeerService.Admin, PeerBuffer.Copy(question.Span), PeerPriority.Request, timeout, cancellationToken)
                    .ConfigureAwait(false);
            return answer.Length == 0 ? null : answer.Span.ToArray();
        }
        catch (ShardForgeException)
        {
            return null;
        }
    }

    /// <summary>Parses an answer, or returns null if it is empty or malformed.</summary>
    public static T? TryRead<T>(ReadOnlySpan<byte> answer, JsonTypeInfo<T> type) where T : class
    {
        try
        {
            return answer.IsEmpty ? null : JsonSerializer.Deserialize(answer, type);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        // Only members are answered, because the answers contain keys.
        if (request.Peer.Purpose != HandshakePurpose.Link || request.Payload.Length < 2 || request.Payload.Span[0] != Version)
            return PeerReply.Empty;
        if (request.Payload.Span[1..] is [(byte)AdminQuestion.CancelTask, .. { Length: sizeof(long) } id])
            return PeerReply.Copy(host.TryCancelTask(BinaryPrimitives.ReadInt64LittleEndian(id)) ? "true"u8 : "false"u8);
        if (request.Payload.Span[1..] is [(byte)AdminQuestion.Services, .. var json]
            && TryRead(json, AdminJson.Default.ServiceReport) is { Node: not null, Services: not null } services)
        {
            host.Learn(services);
            return PeerReply.Empty;
        }

        if (request.Payload.Span[1..] is [(byte)AdminQuestion.Adopt])
            return host.TryAdopt() ? PeerReply.Copy("true"u8) : PeerReply.Empty;
        if (request.Payload.Length != 2)
            return PeerReply.Empty;

        // Yield the connection's thread, because querying the size of a volume can be slow. The health is known without I/O.
        AdminQuestion question = (AdminQuestion)request.Payload.Span[1];
        if (question != AdminQuestion.Health)
            await (question == AdminQuestion.Metrics ? ThreadPoolYield.Briefly() : ThreadPoolYield.Wait());
        return question switch
        {
            AdminQuestion.Report => PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(host.GetReport(), AdminJson.Default.NodeReport)),
            AdminQuestion.Health =>
                PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(host.GetHealth(), AdminJson.Default.NodeHealthReport)),
            AdminQuestion.Tasks =>
                PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(host.GetTasks(), AdminJson.Default.IReadOnlyListBackgroundTaskStatus)),
            AdminQuestion.Purge or AdminQuestion.PurgeAndKeys => PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(
                host.Purge.Report(countsKeys: question == AdminQuestion.PurgeAndKeys), AdminJson.Default.PurgeReport)),
            AdminQuestion.Metrics =>
                PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(host.Metrics.Read(), AdminJson.Default.NodeMetrics)),
            AdminQuestion.Locks => PeerReply.Copy(
                JsonSerializer.SerializeToUtf8Bytes(host.GetLocks(ClusterAdmin.LocksMax), AdminJson.Default.IReadOnlyListLockOverview)),
            AdminQuestion.SessionLocks => PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(
                SessionLockList.Of(host.Sql, host.GetStatus().NodeId, ClusterAdmin.LocksMax),
                AdminJson.Default.IReadOnlyListSessionLockList)),
            _ => PeerReply.Empty,
        };
    }
}

/// <summary>The questions that one node asks another. The numbers are sent on the wire and must never be reused.</summary>
internal enum AdminQuestion : byte
{
    None = 0,
    Report = 1,
    Locks = 2,
    SessionLocks = 3,

    /// <summary>The answer is a <see cref="NodeHealthReport"/>.</summary>
    Health = 4,

    /// <summary>The answer is a list of <see cref="BackgroundTaskStatus"/>.</summary>
    Tasks = 5,

    /// <summary>The question is followed by a job's id, and the answer is whether the job was asked to stop.</summary>
    CancelTask = 6,

    /// <summary>The answer is a <see cref="NodeMetrics"/>.</summary>
    Metrics = 19,

    /// <summary>No question, but followed by a <see cref="ServiceReport"/>.</summary>
    Services = 20,

    /// <summary>The answer is a <see cref="PurgeReport"/>.</summary>
    Purge = 21,

    /// <summary>The same, with the bytes under each data key.</summary>
    PurgeAndKeys = 22,

    /// <summary>No question, but an administrator's <see cref="IClusterAdmin.AdoptAsync"/>.</summary>
    Adopt = 23,
}
