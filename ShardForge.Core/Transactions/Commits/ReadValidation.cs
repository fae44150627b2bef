using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// Validates that nothing a transaction read has changed between its snapshot and its commit timestamp (R16). Used once, for a cross-shard
/// commit; for a single-shard commit, the leader validates.
/// </summary>
internal sealed class ReadValidation(TransactionContext context, CommitSpec spec, Timestamp commit)
{
    private readonly TransactionContext _context = context;
    private readonly CommitSpec _spec = spec;
    private readonly Timestamp _commit = commit;

    /// <inheritdoc cref="ValidateRequest.HoldsSystemRows"/>
    public bool HoldsSystemRows { get; init; }

    /// <summary>Returns whether no other transaction has changed some keys and ranges between two timestamps. False if in doubt.</summary>
    public static async Task<bool> IsUnchangedAsync(TransactionContext context, OperationId transaction,
        IReadOnlyList<ReadOnlyMemory<byte>> keys, IReadOnlyList<PlacedRange> ranges, (Timestamp From, Timestamp To) time,
        CancellationToken cancellationToken)
    {
        CommitSpec reads = new()
        {
            Id = transaction,
            Age = time.To,
            Start = time.From,
            Known = time.From,
            Writes = [],
            ReadKeys = keys,
            ReadRanges = ranges,
        };
        try
        {
            using Deadline deadline = context.StartDeadline(cancellationToken);
            await new ReadValidation(context, reads, time.To).RunAsync(deadline).ConfigureAwait(false);
            return true;
        }
        catch (ShardForgeException)
        {
            return false;
        }
    }

    /// <summary>Completes if all reads are still valid at the commit timestamp.</summary>
    /// <exception cref="TransactionConflictException">A read key has changed, or has a lock that this transaction may not wait
    /// for.</exception>
    public async ValueTask RunAsync(Deadline deadline)
    {
        // A commit that was planned for one shard gets here after a split (R62).
        if (_spec.ReadSince.Length > 0)
            await Task.WhenAll(ListEarlier().Select(earlier => earlier.RunAsync(deadline).AsTask())).ConfigureAwait(false);
        while (true)
        {
            // Validate all shards under one map. Otherwise keys that a concurrent split moves might be validated in neither half.
            ShardMap map = _context.Router.Maps.Current!;
            Dictionary<ShardRoute, (List<ReadOnlyMemory<byte>> Keys, List<KeyRange> Ranges)> byShard = GroupReads(map);
            Task[] validating = new Task[byShard.Count];
            int count = 0;
            using (_spec.ReadRanges.Count == 0 ? DeferredWakes.Begin() : default)
            {
                foreach ((ShardRoute shard, (List<ReadOnlyMemory<byte>> keys, List<KeyRange> ranges)) in byShard)
                    validating[count++] = ValidateAsync(shard, keys, ranges, deadline);
            }

            try
            {
                await Task.WhenAll(validating).ConfigureAwait(false);
                return;
            }
            catch (ShardChangedException)
            {
                // A shard was split, so start over with the newer map.
            }
        }
    }

    private IEnumerable<ReadValidation> ListEarlier() => _spec.ReadSince.Zip(_spec.ReadKeys)
        .GroupBy(static read => read.First, static read => read.Second)
        .Select(keys => new ReadValidation(
            _context, _spec with { Start = keys.Key, ReadKeys = [.. keys], ReadSince = [], ReadRanges = [] }, _commit)
        {
            HoldsSystemRows = HoldsSystemRows,
        });

    private Dictionary<ShardRoute, (List<ReadOnlyMemory<byte>> Keys, List<KeyRange> Ranges)> GroupReads(ShardMap map)
    {
        Dictionary<ShardRoute, (List<ReadOnlyMemory<byte>> Keys, List<KeyRange> Ranges)> byShard = new(ReferenceEqualityComparer.Instance);
        foreach (ReadOnlyMemory<byte> key in _spec.ReadKeys)
            Of(map.Find(key.Span)).Keys.Add(key);
        foreach (PlacedRange range in _spec.ReadRanges)
        {
            foreach (ShardRoute shard in map.FindAll(range.SlotsBy(map.PartitionRule)))
                Of(shard).Ranges.Add(range.Keys);
        }

        return byShard;

        (List<ReadOnlyMemory<byte>> Keys, List<KeyRange> Ranges) Of(ShardRoute shard)
        {
            if (!byShard.TryGetValue(shard, out (List<ReadOnlyMemory<byte>> Keys, List<KeyRange> Ranges) reads))
                byShard.Add(shard, reads = ([], []));
            return reads;
        }
    }

    private async Task ValidateAsync(ShardRoute shard, List<ReadOnlyMemory<byte>> keys, List<KeyRange> ranges, Deadline deadline)
    {
        ValidateRequest request = new()
        {
            Transaction = _spec.Id,
            Start = _spec.Start!.Value,
            Age = _spec.Age,
            Commit = _commit,
            ReadKeys = keys,
            ReadRanges = ranges,
            RollbackWaitsMax = _spec.RollbackWaitsMax,
            HoldsSystemRows = HoldsSystemRows,
        };
        ShardResponse response = await _context.Router.ReadAsync(request,
            (_, map) => map.Find(shard.Shard, shard.Epoch), deadline).ConfigureAwait(false);
        if (response.Status != ShardStatus.Ok)
            throw new TransactionConflictException(
                $"Conflict in shard {shard.Shard}: {response.Message ?? "what was read has changed"} Nothing was written.")
            { Key = response.LockedKey };
    }
}
