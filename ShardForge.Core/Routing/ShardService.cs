using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>Serves the shard requests that other nodes send to this node's replicas.</summary>
/// <remarks>
/// Each request carries the highest oracle timestamp that its sender knows. This node learns it first, so a read at a timestamp that the
/// sender took needs no further oracle request here (R07).
/// </remarks>
internal sealed class ShardService(string nodeId, ILocalReplicas replicas, IShardLink link, Action<Timestamp> learn,
    TimeProvider timeProvider) : IPeerRequestHandler
{
    // The timestamps of recent scans that had more than one page, by their hash. The further pages of those are long work.
    private readonly ulong[] _longScans = new ulong[251];

    /// <summary>Decodes a scan's pushdown program. Returns null if this build cannot run it.</summary>
    public Func<byte[], CancellationToken, IScanPushdown?> DecodeProgram { get; init; } = static (_, _) => null;

    /// <summary>Decodes <see cref="LookupProgram.RowLookup"/>. Returns null if this build cannot run it.</summary>
    public Func<byte[], CancellationToken, IRowLookup?> DecodeRowLookup { get; init; } = static (_, _) => null;

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        ShardCall call;
        TimeSpan timeout;
        bool mayRelay;
        try
        {
            call = ShardFrame.ReadRequest(request.Payload, out mayRelay, out timeout, out Timestamp known);
            learn(known);
        }
        catch (InvalidDataException error)
        {
            return Reply(new ShardResponse { Status = ShardStatus.Faulted, Message = $"the request could not be read: {error.Message}" });
        }

        if (replicas.Find(call.Shard) is not { } replica)
            return Reply(new ShardResponse { Status = ShardStatus.NotLeader, Message = "no replica here" });

        if (call.Request is GetRequest)
            LongWork.OfProcess.NoteShort();

        // The deadline is not tied to the link: a proposed write continues when the link breaks, and its retry finds the result.
        using Deadline deadline = new(timeout, timeProvider, cancellationToken);
        try
        {
            ValueTask<ShardResponse> executing = call.Request is ScanRequest { EncodedProgram: not null } scan
                ? ComputeAsync(replica, call, scan, deadline.Token)
                : replica.ExecuteAsync(call, deadline.Token);

            // A write that has waited here for a leader that was deposed may have been given up since (R114).
            mayRelay &= executing.IsCompleted || call.Request is not WriteRequest;
            ShardResponse response = await executing.ConfigureAwait(false);
            if (mayRelay && response is { Status: ShardStatus.NotLeader, LeaderNode: { } leader } && !IsSelfOr(request.From, leader))
                response = await RelayAsync(leader, call, deadline).ConfigureAwait(false) ?? response;
            return request.Kind == PeerRequestKind.OneWay ? PeerReply.Empty : Reply(response);
        }
        catch (OperationCanceledException)
        {
            return Reply(NotEnded(ShardStatus.TimedOut, $"its time of {timeout.TotalMilliseconds:0} ms is over"));
        }
        catch (ObjectDisposedException)
        {
            return Reply(NotEnded(ShardStatus.NotLeader, $"{nodeId} is closing"));
        }

        ShardResponse NotEnded(ShardStatus ofRead, string why) =>
            new() { Status = call.Request is WriteRequest ? ShardStatus.OutcomeUnknown : ofRead, Message = why };
    }

    private async ValueTask<ShardResponse> ComputeAsync(
        IShardReplica replica, ShardCall call, ScanRequest scan, CancellationToken cancellationToken)
    {
        if (LookupProgram.TryDecode(scan.EncodedProgram!) is { } lookups)
        {
            await ThreadPoolYield.Briefly();
            return await lookups.RunAsync(scan, lookups.RowLookup is { } rows ? DecodeRowLookup(rows, cancellationToken) : null,
                read => replica.ExecuteAsync(call with { Request = read }, cancellationToken)).ConfigureAwait(false);
        }

        // A pushdown page takes milliseconds, so leave the link's thread free for other requests.
        ulong readAt = scan.ReadAt.Value, bucket = readAt % (ulong)_longScans.Length;
        await (_longScans[bucket] == readAt ? ThreadPoolYield.AsLongWork(OwnerOf(scan)) : ThreadPoolYield.Wait());
        ShardCall computing = call with { Request = scan with { Program = DecodeProgram(scan.EncodedProgram!, cancellationToken) } };
        ShardResponse response = await replica.ExecuteAsync(computing, cancellationToken).ConfigureAwait(false);
        if (response.HasMore)
            _longScans[bucket] = readAt;
        return response.Computed is null ? response
            : response.Computed.TryEncode() is { } result ? response with { Entries = [new([], result)] }
            : await replica.ExecuteAsync(call, cancellationToken).ConfigureAwait(false);
    }

    // A request does not name its database, so the tables take turns here. A key begins with its table's id.
    private static long OwnerOf(ScanRequest scan) =>
        Crc32C.Compute(scan.Range.Start.Span[..Math.Min(scan.Range.Start.Length, NamespaceKey.HeadBytes + 3)]);

    private bool IsSelfOr(string other, string node) =>
        string.Equals(node, nodeId, StringComparison.Ordinal) || string.Equals(node, other, StringComparison.Ordinal);

    /// <summary>
    /// Forwards a request to the leader, at most one hop. Returns the leader's response, or null if the request may safely go elsewhere.
    /// </summary>
    private async ValueTask<ShardResponse?> RelayAsync(string leader, ShardCall call, Deadline deadline)
    {
        try
        {
            return await link.SendAsync(leader, call, mayRelay: false, deadline.Remaining, deadline.Token).ConfigureAwait(false);
        }
        catch (ShardLinkException error)
        {
            return error.MayHaveLeft && call.Request is WriteRequest
                ? new ShardResponse { Status = ShardStatus.OutcomeUnknown, Message = $"{nodeId} passed it on to {leader}: {error.Message}" }
                : null;
        }
        catch (OverloadedException error)
        {
            return new ShardResponse { Status = ShardStatus.Overloaded, Message = error.Message, Value = [(byte)error.Reason] };
        }
    }

    private static PeerReply Reply(ShardResponse response)
    {
        PeerBuffer buffer = new();
        ShardCodec.Write(buffer, response);
        return new PeerReply(buffer);
    }
}

/// <summary>The envelope of a shard request on the wire: the sender's timeout and latest timestamp, followed by the request.</summary>
/// <remarks><code>
/// frame | milliseconds 4 | flags 1 | known timestamp 8 | request (ShardCodec) |            little-endian
///   flags             bit 0: a follower may forward the request to the leader; the others are 0
///   known timestamp   the highest that the oracle has given to the sender
/// </code>
/// The link carries the checksum.
/// </remarks>
internal static class ShardFrame
{
    private const int HeadBytes = sizeof(uint) + 1 + sizeof(ulong);
    private const byte RelayFlag = 1;
    private static readonly TimeSpan s_timeoutMax = TimeSpan.FromHours(1);

    public static void WriteRequest(IBufferWriter<byte> writer, ShardCall call, bool mayRelay, TimeSpan timeout, Timestamp known)
    {
        TimeSpan bounded = timeout < s_timeoutMax ? timeout : s_timeoutMax;
        Span<byte> head = writer.GetSpan(HeadBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(head, (uint)Math.Max(1, bounded.TotalMilliseconds));
        head[sizeof(uint)] = mayRelay ? RelayFlag : (byte)0;
        BinaryPrimitives.WriteUInt64LittleEndian(head[(sizeof(uint) + 1)..], known.Value);
        writer.Advance(HeadBytes);
        ShardCodec.Write(writer, call);
    }

    public static ShardCall ReadRequest(ReadOnlyMemory<byte> frame, out bool mayRelay, out TimeSpan timeout, out Timestamp known)
    {
        if (frame.Length < HeadBytes)
            throw new InvalidDataException($"A shard request of {frame.Length} bytes is too short for its header.");
        uint milliseconds = BinaryPrimitives.ReadUInt32LittleEndian(frame.Span);
        byte flags = frame.Span[sizeof(uint)];
        if ((flags & ~RelayFlag) != 0)
            throw new InvalidDataException($"A shard request has the unknown flags {flags:x2}.");
        mayRelay = flags == RelayFlag;
        known = new(BinaryPrimitives.ReadUInt64LittleEndian(frame.Span[(sizeof(uint) + 1)..]));
        timeout = TimeSpan.FromMilliseconds(Math.Clamp(milliseconds, 1u, (uint)s_timeoutMax.TotalMilliseconds));
        return ShardCodec.ReadRequest(frame.Span[HeadBytes..]);
    }
}
