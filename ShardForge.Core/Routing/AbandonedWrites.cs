using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>The writes that this node has given up while a request of theirs may still be on its way to a leader (R115).</summary>
/// <remarks>
/// put(k, 1) is held up in the network, and its caller times out. put(k, 2) takes another way and is acknowledged. If the first request
/// arrived now, it would overwrite the second. So this node first writes an abort marker for the abandoned write (R17), which either finds
/// that it has happened or refuses it for good. That is tried once in the background, and again for as long as later writes of
/// the key wait for it. Thread-safe.
/// </remarks>
internal sealed class AbandonedWrites(Router router)
{
    /// <summary>With more abandoned keys than this, each new write first settles the oldest abandoned write of its shard.</summary>
    private const int KeysMax = 65_536;

    // A link that delivers nothing is closed after seconds, so only a paused process could hold a request this long.
    private static readonly TimeSpan s_kept = TimeSpan.FromMinutes(10), s_attemptLimit = TimeSpan.FromSeconds(5),
        s_pause = TimeSpan.FromMilliseconds(20);

    private readonly Lock _gate = new();
    private readonly LinkedList<Abandoned> _byAge = [];
    private readonly Dictionary<ulong, List<Abandoned>> _byKeyHash = [];
    private readonly Dictionary<ShardId, int> _countByShard = [];
    private volatile bool _hasAny;

    public bool IsEmpty => !_hasAny;

    /// <summary>Creates the abort marker of a write. All keys of a request are in one log entry, so the first is enough.</summary>
    public static WriteRequest MarkerOf(WriteRequest write) => new()
    {
        Step = WriteStep.Mark,
        Id = write.Id,
        Age = write.KnownTimestamp,
        KnownTimestamp = write.KnownTimestamp,
        IsRetry = true,
        Writes = [new KeyWrite(write.Writes[0].Key, null)],
    };

    /// <summary>Records a write before its caller is told that it has failed.</summary>
    public void Add(WriteRequest write, CancellationToken stopping)
    {
        Abandoned abandoned = new(MarkerOf(write), [.. write.Writes.Select(static each => each.Key.ToArray())], ShardOf(write), stopping);
        lock (_gate)
        {
            _byAge.AddLast(abandoned.Place);
            _countByShard[abandoned.Shard] = _countByShard.GetValueOrDefault(abandoned.Shard) + 1;
            foreach (byte[] key in abandoned.Keys)
            {
                ulong hash = KeyComparer.Hash(key);
                if (!_byKeyHash.TryGetValue(hash, out List<Abandoned>? onKey))
                    _byKeyHash[hash] = onKey = [];
                onKey.Add(abandoned);
            }

            _hasAny = true;
            abandoned.Attempt = TrySettleAsync(abandoned, TimeSpan.Zero);
        }
    }

    /// <summary>Completes when no abandoned write can still change a key of a later write.</summary>
    /// <exception cref="ShardUnavailableException">That could not be ensured within the deadline.</exception>
    public Task SettleAsync(WriteRequest later, Deadline deadline)
    {
        HashSet<Abandoned> earlier = [];
        lock (_gate)
        {
            ForgetOldLocked();

            // Only its own shard may hold a write back, or one shard without a majority would stop all others.
            if (_byKeyHash.Count > KeysMax && ShardOf(later) is var shard && _countByShard.ContainsKey(shard))
                earlier.Add(_byAge.First(each => each.Shard == shard));
            foreach (KeyWrite write in later.Writes)
            {
                if (_byKeyHash.TryGetValue(KeyComparer.Hash(write.Key.Span), out List<Abandoned>? onKey))
                    earlier.UnionWith(onKey);
            }
        }

        return SettleAllAsync(earlier, deadline);
    }

    /// <summary>Completes when no abandoned write can still change a key of a range.</summary>
    /// <exception cref="ShardUnavailableException">That could not be ensured within the deadline.</exception>
    public Task SettleAsync(KeyRange range, Deadline deadline)
    {
        Abandoned[] all;
        lock (_gate)
        {
            ForgetOldLocked();
            all = [.. _byAge];
        }

        return SettleAllAsync(all.Where(each => Array.Exists(each.Keys, key => range.ContainsOfNamespace(key))), deadline);
    }

    private ShardId ShardOf(WriteRequest write) =>
        write.Writes is [var first, ..] ? router.Maps.Current?.Find(first.Key.Span).Shard ?? default : default;

    // All writes that wait for an abandoned one share its attempt, or 500 retries of one key would send 250,000 markers.
    private async Task SettleAllAsync(IEnumerable<Abandoned> earlier, Deadline deadline)
    {
        List<Abandoned> left = [.. earlier];
        while (left.Count > 0)
        {
            Task[] attempts;
            lock (_gate)
            {
                left.RemoveAll(static each => each.Place.List is null);
                attempts = [.. left.Select(each => each.Attempt.IsCompleted ? each.Attempt = TrySettleAsync(each, s_pause) : each.Attempt)];
            }

            try
            {
                await Task.WhenAll(attempts).WaitAsync(deadline.Token).ConfigureAwait(false);
                deadline.ThrowIfOwnerStopped("Nothing was written.");
            }
            catch (OperationCanceledException error)
            {
                deadline.ThrowUnlessOutOfTime(error, "Nothing was written.");
                throw new ShardUnavailableException(
                    $"An earlier write of key {ByteOrder.Show(left[0].Keys[0])} was given up, and no leader has confirmed that it cannot "
                    + $"overwrite this one.{router.Problems} Nothing was written.", error);
            }
        }
    }

    /// <summary>Tries to write the marker. It starts on another thread, ends with its limit or the node, and never fails.</summary>
    private async Task TrySettleAsync(Abandoned abandoned, TimeSpan pause)
    {
        RoundTripCounter.Leave();
        await Task.Delay(pause, abandoned.Stopping)
            .ConfigureAwait(ConfigureAwaitOptions.ForceYielding | ConfigureAwaitOptions.SuppressThrowing);
        using Deadline deadline = new(s_attemptLimit, TimeProvider.System, CancellationToken.None, abandoned.Stopping);
        try
        {
            await router.MarkAsync(abandoned.Marker, deadline).ConfigureAwait(false);
        }
        catch (OutcomeUnknownException error) when (error.IsForgotten)
        {
            // The write is older than the horizon, so it would be refused too (R18).
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException or OperationCanceledException)
        {
            return;
        }

        lock (_gate)
            RemoveLocked(abandoned);
    }

    private void ForgetOldLocked()
    {
        while (_byAge.First?.Value is { } oldest && Stopwatch.GetElapsedTime(oldest.At) > s_kept)
            RemoveLocked(oldest);
    }

    private void RemoveLocked(Abandoned abandoned)
    {
        if (abandoned.Place.List is null)
            return;
        _byAge.Remove(abandoned.Place);
        if (--_countByShard[abandoned.Shard] == 0)
            _countByShard.Remove(abandoned.Shard);
        foreach (byte[] key in abandoned.Keys)
        {
            ulong hash = KeyComparer.Hash(key);
            List<Abandoned> onKey = _byKeyHash[hash];
            if (onKey.Remove(abandoned) && onKey.Count == 0)
                _byKeyHash.Remove(hash);
        }

        _hasAny = _byAge.Count > 0;
    }

    private sealed class Abandoned(WriteRequest marker, byte[][] keys, ShardId shard, CancellationToken stopping)
    {
        public WriteRequest Marker => marker;

        public byte[][] Keys => keys;

        public ShardId Shard => shard;

        public CancellationToken Stopping => stopping;

        /// <summary>The latest attempt to write the marker. It is used under the lock.</summary>
        public Task Attempt { get; set; } = Task.CompletedTask;

        public long At { get; } = Stopwatch.GetTimestamp();

        public LinkedListNode<Abandoned> Place => field ??= new(this);
    }
}
