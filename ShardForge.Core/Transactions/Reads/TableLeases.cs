using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Reads;

namespace ShardForge.Transactions.Reads;

/// <summary>This node's read leases on tables that are read often and written rarely (R96).</summary>
/// <remarks>
/// A lease says that a table is still as it was at some snapshot. A statement that reads only such tables uses that snapshot, which the
/// local replicas have, and sends no message. <see cref="TableLeaseGrants"/> is the leaders' side. Leases are requested and renewed in the
/// background by the reads that would use them. A revocation delays a write, so each one doubles the time for which the table is not
/// leased. Time is measured on the lease clock (R03). Thread-safe: races on the counts only change when a lease is requested.
/// </remarks>
/// <param name="context">The node's transaction context.</param>
/// <param name="request">Asks the leaders for leases at a snapshot, and returns a bit for each table that all have granted.</param>
internal sealed class TableLeases(TransactionContext context, Func<Timestamp, PlacedRange[], Task<ulong>> request)
{
    public const int LeasesMax = 64;

    // A table is worth a lease if this many statements read it within a lease's life.
    private const int ReadsMin = 8, LeadersMax = 6, TablesMax = 4_096;

    /// <summary>A lease's snapshot is in the past, so the history window must keep it until a statement has registered it (R28).</summary>
    public static readonly TimeSpan HistoryWindowMin = TimeSpan.FromSeconds(10);

    // The margin covers clocks that run at different speeds.
    private static readonly TimeSpan s_life = TableLeaseGrants.Life * 0.8, s_renewAfter = TableLeaseGrants.Life * 0.5;
    private static readonly TimeSpan s_pauseMin = TimeSpan.FromMilliseconds(250), s_pauseMax = TimeSpan.FromSeconds(8);

    private readonly LeaseClock _clock = new();
    private readonly Lock _gate = new();
    private readonly ConcurrentDictionary<ReadOnlyMemory<byte>, Entry> _tables = new(MemoryKeyComparer.Instance);
    private volatile bool _isEnabled;
    private long _renewedAt;
    private int _isAsking;

    private sealed record Grant(Timestamp Snapshot, long AskedAt);

    private sealed class Entry(PlacedRange rows)
    {
        public PlacedRange Rows => rows;

        public Grant? Grant { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

        public int Revocations { get; set; }

        public int Reads { get; set; }

        public bool HasFewLeaders { get; set; }

        public long CountedSince { get; set; }

        public long WantedAt { get; set; }

        public long RevokedAt { get; set; }

        public TimeSpan Pause { get; set; }

        public bool IsWanted(long now) =>
            Stopwatch.GetElapsedTime(WantedAt, now) < s_life && Stopwatch.GetElapsedTime(RevokedAt, now) >= Pause;
    }

    /// <summary>Turns leases on or off. They are of no use on a single node, and an older build would not revoke them.</summary>
    public void Enable(bool isEnabled)
    {
        _isEnabled = isEnabled;
        if (!isEnabled)
            RevokeAll();
    }

    /// <summary>Returns a snapshot at which the tables had the rows that they have now, or zero if one of them is not leased.</summary>
    /// <remarks>All rows of the tables must be in <paramref name="slots"/>, because only their leaders are asked.</remarks>
    public Timestamp FindSnapshot(KeyRange[] tables, SlotRange? slots = null)
    {
        if (!_isEnabled || context.Stopping.IsCancellationRequested)
            return default;
        long now = _clock.GetTimestamp();
        Timestamp latest = default;
        bool isLeased = true, isWanted = false;
        foreach (KeyRange rows in tables)
        {
            Entry entry = _tables.TryGetValue(rows.Start, out Entry? known) ? known : Add(new PlacedRange(rows, slots));
            if (_clock.GetElapsedTime(entry.CountedSince, now) > s_life)
                (entry.CountedSince, entry.Reads, entry.HasFewLeaders) = (now, 0, HasFewLeaders(entry.Rows));
            if (++entry.Reads >= ReadsMin && entry.HasFewLeaders)
                entry.WantedAt = now;
            isWanted |= entry.IsWanted(now);
            if (entry.Grant is { } grant && _clock.GetElapsedTime(grant.AskedAt, now) < s_life)
                latest = Timestamp.Later(latest, grant.Snapshot);
            else
                isLeased = false;
        }

        if (isWanted && _clock.GetElapsedTime(Volatile.Read(ref _renewedAt), now) >= s_renewAfter
            && Interlocked.Exchange(ref _isAsking, 1) == 0)
        {
            Volatile.Write(ref _renewedAt, now);
            context.Background.Track(RenewAsync());
        }

        return isLeased ? latest : default;
    }

    /// <summary>Gives up the lease on a table that is about to be written, and any grant that is still on its way here.</summary>
    public void Revoke(KeyRange rows)
    {
        lock (_gate)
        {
            if (!_tables.TryGetValue(rows.Start, out Entry? entry))
                return;
            (entry.Grant, entry.Revocations) = (null, entry.Revocations + 1);

            // The other shards revoke their parts of the same lease during the pause.
            TimeSpan since = _clock.GetElapsedTime(entry.RevokedAt);
            if (since < entry.Pause)
                return;
            entry.Pause = entry.Pause == TimeSpan.Zero || since > 2 * s_pauseMax ? s_pauseMin
                : entry.Pause < s_pauseMax ? 2 * entry.Pause : s_pauseMax;
            entry.RevokedAt = _clock.GetTimestamp();
        }
    }

    /// <summary>Gives up all leases. A grant that is still on its way goes to an entry that no reader finds any more.</summary>
    public void RevokeAll() => _tables.Clear();

    // Each renewal asks every leader of the table, which for all nodes would grow with the square of the cluster. With many leaders, a node
    // also lacks replicas of most rows, so its reads send requests anyway.
    private bool HasFewLeaders(PlacedRange rows) => context.Router.Maps.Current?.FindAll(rows.Slots ?? SlotRange.All)
        .DistinctBy(static shard => shard.Nodes[0], StringComparer.Ordinal).Skip(LeadersMax).Any() != true;

    private Entry Add(PlacedRange rows)
    {
        if (_tables.Count >= TablesMax)
            RevokeAll();
        return _tables.GetOrAdd(rows.Keys.Start, new Entry(rows) { HasFewLeaders = HasFewLeaders(rows) });
    }

    private async Task RenewAsync()
    {
        RoundTripCounter.Leave();
        await ThreadPoolYield.Briefly();
        try
        {
            using Deadline deadline = context.StartBackground();
            Timestamp snapshot = await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
            long askedAt = _clock.GetTimestamp();
            Entry[] wanted = [.. _tables.Values.Where(entry => entry.IsWanted(askedAt)).Take(LeasesMax)];
            int[] revocations;
            lock (_gate)
                revocations = Array.ConvertAll(wanted, static entry => entry.Revocations);
            ulong granted = await request(snapshot, Array.ConvertAll(wanted, static entry => entry.Rows)).ConfigureAwait(false);
            if (granted == 0)
                return;
            await Task.WhenAll(wanted.Select(static entry => entry.Rows.Slots ?? SlotRange.All).Distinct().Select(slots => context.Router
                .Barriers!.PassAsync(context.Router.Maps.Current!.FindAll(slots), slots, snapshot, shardsMin: 1, deadline.Token).AsTask()))
                .ConfigureAwait(false);
            lock (_gate)
            {
                for (int i = 0; i < wanted.Length; i++)
                {
                    if ((granted & (1UL << i)) != 0 && wanted[i].Revocations == revocations[i])
                        wanted[i].Grant = new Grant(snapshot, askedAt);
                }
            }
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // Statements take their own snapshots meanwhile, and a later one requests the leases again.
        }
        finally
        {
            Volatile.Write(ref _isAsking, 0);
        }
    }
}
