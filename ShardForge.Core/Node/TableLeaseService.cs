using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text;
using ShardForge.Network;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Sql.Rows;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Node;

/// <summary>Carries the requests for table leases to the leaders' nodes, and their revocations back (R96).</summary>
/// <remarks><code>
/// request      | 0 | snapshot 8 | ranges |   answer, for each shard that is led there   | shard 4 | epoch 8 | granted bits 8 |
/// revocation   | 1 | range |                 answer                                     | 1 |
/// notice       | 2 |                         answer                                     | 2 |
/// revoke all   | 3 | names of the members |  answer                                     | 3 | members that have just given notice |
/// </code></remarks>
internal sealed class TableLeaseService : IPeerRequestHandler
{
    private const byte Request = 0, Revocation = 1, Notice = 2, RevokeAll = 3;

    private readonly Router _router;
    private readonly PeerBroadcast _peers;
    private readonly Func<ShardId, ShardReplica?> _findReplica;
    private readonly ConcurrentDictionary<string, long> _notices = new(StringComparer.Ordinal);
    private readonly long _startedAt = Stopwatch.GetTimestamp();

    public TableLeaseService(TransactionContext context, PeerBroadcast peers, Func<ShardId, ShardReplica?> findReplica) =>
        (_router, _peers, _findReplica, Leases) = (context.Router, peers, findReplica, new TableLeases(context, RequestAsync));

    public TableLeases Leases { get; }

    private IEnumerable<string> OtherHolders => _peers.State.NodesExcept(_peers.NodeId).Select(static node => node.NodeId);

    public async Task<bool> RevokeAsync(string node, KeyRange rows)
    {
        ArrayBufferWriter<byte> message = new();
        new ShardWriter(message).Byte(Revocation);
        new ShardWriter(message).Range(rows);
        return await AskAsync(node, message.WrittenSpan.ToArray()).ConfigureAwait(false) is [Revocation];
    }

    /// <summary>Makes all nodes give up their leases, for a new leader. Returns false if one may still be in use.</summary>
    /// <remarks>A node gives notice to another before it asks for leases. So one silent node has none if nobody has its notice.</remarks>
    public async Task<bool> RevokeAllAsync()
    {
        string[] members = [_peers.NodeId, .. OtherHolders];
        byte[] message = [RevokeAll, .. Encode(members)];
        Task<(string, byte[]?)>[] asked = [.. members.Select(async node => (node, await AskAsync(node, message).ConfigureAwait(false)))];
        HashSet<string> silent = new(members, StringComparer.Ordinal), noticed = new(StringComparer.Ordinal);
        await foreach (Task<(string, byte[]?)> answer in Task.WhenEach(asked).ConfigureAwait(false))
        {
            if (await answer.ConfigureAwait(false) is not (string member, [RevokeAll, ..] names))
                continue;
            silent.Remove(member);
            noticed.UnionWith(Decode(names.AsSpan(1)));
            if (noticed.Except(members, StringComparer.Ordinal).Any())
                return false;
            if (silent.Count <= 1 && !silent.Overlaps(noticed))
                return true;
        }

        return false;
    }

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
        new(request.Peer.Purpose == HandshakePurpose.Link ? PeerReply.Copy(Answer(request.From, request.Payload.Span)) : PeerReply.Empty);

    private static byte[] Encode(IEnumerable<string> nodes) => Encoding.UTF8.GetBytes(string.Join('\n', nodes));

    private static string[] Decode(ReadOnlySpan<byte> nodes) =>
        Encoding.UTF8.GetString(nodes).Split('\n', StringSplitOptions.RemoveEmptyEntries);

    private async Task<bool> TryGiveNoticeAsync()
    {
        // One notice is enough, and the second covers a slow node. Each node asks those after it, so that none gets all notices.
        IEnumerable<Task<byte[]?>> answers = OtherHolders.Where(_peers.IsConnected)
            .OrderBy(node => string.CompareOrdinal(node, _peers.NodeId) < 0).Take(2).Select(node => AskAsync(node, [Notice]));
        await foreach (Task<byte[]?> answer in Task.WhenEach(answers).ConfigureAwait(false))
        {
            if (await answer.ConfigureAwait(false) is [Notice])
                return true;
        }

        return false;
    }

    private static Dictionary<(ShardId, Epoch), ulong> ReadGrants(byte[]?[] answers)
    {
        Dictionary<(ShardId, Epoch), ulong> grants = [];
        foreach (byte[]? answer in answers)
        {
            for (ShardReader reader = new(answer); !reader.IsAtEnd;)
                grants[(new ShardId(reader.Int32()), new Epoch(reader.UInt64()))] = reader.UInt64();
        }

        return grants;
    }

    private async Task<ulong> RequestAsync(Timestamp snapshot, PlacedRange[] tables)
    {
        if (tables.Length == 0 || _router.Maps.Current is not { } map || !await TryGiveNoticeAsync().ConfigureAwait(false))
            return 0;
        ArrayBufferWriter<byte> message = new();
        new ShardWriter(message).Byte(Request);
        new ShardWriter(message).UInt64(snapshot.Value);
        new ShardWriter(message).Ranges(Array.ConvertAll(tables, static table => table.Keys));
        Dictionary<(ShardId, Epoch), ulong> grants = ReadGrants(await Task.WhenAll(tables.SelectMany(ShardsOf)
            .Select(route => _router.GetLeader(route.Shard)).OfType<string>().Distinct(StringComparer.Ordinal)
            .Select(node => AskAsync(node, message.WrittenSpan.ToArray()))).ConfigureAwait(false));

        // Only the shards of one map are sure to cover all slots.
        ulong granted = 0;
        for (int i = 0; i < tables.Length; i++)
            granted |= ShardsOf(tables[i]).Aggregate(1UL << i, (bit, route) => bit & grants.GetValueOrDefault((route.Shard, route.Epoch)));
        return granted;

        IEnumerable<ShardRoute> ShardsOf(PlacedRange table) => map.FindAll(table.Slots ?? SlotRange.All);
    }

    private Task<byte[]?> AskAsync(string node, byte[] message) =>
        node == _peers.NodeId ? Task.FromResult<byte[]?>(Answer(node, message)) : _peers.AskAsync(node, PeerService.TableLeases, message);

    private byte[] Answer(string from, ReadOnlySpan<byte> message)
    {
        ShardReader reader = new(message);
        byte kind = reader.Byte();
        if (kind == Notice)
        {
            _notices[from] = Stopwatch.GetTimestamp();
            return [Notice];
        }

        if (kind == RevokeAll)
        {
            // A node that has just started may have forgotten a notice. A member that the leader does not know counts as a holder.
            Leases.RevokeAll();
            string[] known = Decode(message[1..]);
            return [RevokeAll, .. Encode(OtherHolders.Where(node => !known.Contains(node, StringComparer.Ordinal)
                || Stopwatch.GetElapsedTime(_notices.GetValueOrDefault(node, _startedAt)) < TableLeaseGrants.Life))];
        }

        if (kind == Revocation)
        {
            Leases.Revoke(reader.Range());
            return [Revocation];
        }

        (Timestamp snapshot, KeyRange[] tables) = (reader.Timestamp(), reader.Ranges());
        if (tables.Length > TableLeases.LeasesMax)
            throw new InvalidDataException($"A request asks for leases on {tables.Length} tables.");
        ArrayBufferWriter<byte> answer = new();
        ShardWriter writer = new(answer);
        foreach (ShardRoute route in _router.Maps.Current?.Shards ?? [])
        {
            if (_findReplica(route.Shard) is not { } replica
                || replica.TableLeases.Grant(from, snapshot, tables, out Epoch epoch) is not (> 0 and ulong granted))
            {
                continue;
            }

            writer.Int32(route.Shard.Value);
            writer.UInt64(epoch.Value);
            writer.UInt64(granted);
        }

        return answer.WrittenSpan.ToArray();
    }
}
