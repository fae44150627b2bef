using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Leaders;

/// <summary>
/// Tracks the writes registered on each key, and which of them hold the key's latch (R09). Guarded by the replica's gate.
/// </summary>
/// <remarks>
/// Keys are identified only by their 64-bit hashes. Colliding keys share a latch, which causes a needless wait but no error. Most keys have
/// one write, which is stored directly in the table; a <see cref="KeyQueue"/> replaces it when a second write arrives.
/// <para>A long sorted run stays out of the table. Each other write searches it for its keys, and of two that meet, the later one waits.
/// That is cheaper than hashing only while there are few others.</para>
/// </remarks>
internal sealed class KeyLatches
{
    private const int RunKeysMin = 64, RunsMax = 8;

    private readonly LatchTable _byHash = new();
    private readonly List<RegisteredWrite> _runs = [];

    /// <summary>
    /// Queues a write on all its keys. Afterwards, <see cref="RegisteredWrite.BlockedKeyCount"/> is the number of latches that it awaits.
    /// </summary>
    /// <param name="write">The write.</param>
    /// <param name="earlier">The first in the list of the writes that are registered already.</param>
    public void Add(RegisteredWrite write, RegisteredWrite? earlier)
    {
        foreach (RegisteredWrite holder in _runs)
        {
            if (write.Meets(holder.Run, withRun: true))
                Follow(holder, write);
        }

        // Only one step of publishing runs at a time.
        write.LatchesRun = write is { IsSorted: true, IsShared: false } && (write.Request.Step == WriteStep.Publish
            || (write.Run.Length >= Math.Max(RunKeysMin, _byHash.Count) && _runs.Count < RunsMax && !write.Request.IsFill));
        if (write.LatchesRun)
        {
            for (; earlier is not null; earlier = earlier.Next)
            {
                if (earlier.Meets(write.Run, withRun: false))
                    Follow(earlier, write);
            }

            _runs.Add(write);
        }

        ReadOnlySpan<ulong> hashes = write.LatchedHashes;
        for (int i = 0; i < hashes.Length; i++)
        {
            _byHash.PrefetchAhead(hashes, i);
            ref object? there = ref _byHash.GetOrAdd(hashes[i], write);
            if (there == write)
                continue;
            if (there is not KeyQueue queue)
                there = queue = new KeyQueue(hashes[i], (RegisteredWrite)there!);
            queue.Add(write);
        }
    }

    /// <summary>Removes a write, and grants its latches to the next writes.</summary>
    public void Remove(RegisteredWrite write, ReleasedWaiters released)
    {
        if (write.LatchesRun)
            _runs.Remove(write);
        for (int i = 0; i < write.Followers?.Count; i++)
        {
            if (write.Followers[i] is { IsRemoved: false } next && --next.BlockedKeyCount == 0)
                released.AddLatched(next, granted: true);
        }

        ReadOnlySpan<ulong> hashes = write.LatchedHashes;
        for (int i = 0; i < hashes.Length; i++)
        {
            _byHash.PrefetchAhead(hashes, i);
            ulong hash = hashes[i];
            if (write.IsQueued && _byHash[hash] is KeyQueue queue)
            {
                queue.Remove(write, released);
                if (!queue.IsEmpty)
                    continue;
            }

            object? removed = _byHash.Remove(hash);
            Invariant.Check(removed is null or KeyQueue { IsEmpty: true } || removed == write);
        }
    }

    /// <summary>Records that a write has been assigned its commit timestamp.</summary>
    public void NoteFixed(RegisteredWrite write)
    {
        if (!write.IsQueued)
            return;
        foreach (ulong hash in write.LatchedHashes)
        {
            if (_byHash[hash] is KeyQueue queue)
                queue.HighestFixed = Timestamp.Later(queue.HighestFixed, write.CommitTimestamp);
        }
    }

    /// <summary>Shares the latches of a blind write that has its commit timestamp with the next blind writes.</summary>
    public void Share(RegisteredWrite write, ReleasedWaiters released)
    {
        foreach (ulong hash in write.LatchedHashes)
            (_byHash[hash] as KeyQueue)?.Grant(released);
    }

    /// <summary>Returns the highest commit timestamp assigned on a key since the key last had no registered write.</summary>
    public Timestamp HighestFixed(ulong hash) => _byHash[hash] switch
    {
        KeyQueue queue => queue.HighestFixed,
        RegisteredWrite only => only.CommitTimestamp,
        _ => default,
    };

    /// <summary>Returns the writes registered on a key, apart from a step of publishing.</summary>
    public IReadOnlyList<RegisteredWrite> On(ReadOnlySpan<byte> key)
    {
        IReadOnlyList<RegisteredWrite> found = _byHash[KeyComparer.Hash(key)] switch
        {
            KeyQueue queue => queue.Writes,
            RegisteredWrite only => new[] { only },
            _ => Array.Empty<RegisteredWrite>(),
        };
        foreach (RegisteredWrite holder in _runs)
        {
            if (holder.HoldsUpReads && holder.Run.Has(key))
                found = [.. found, holder];
        }

        return found;
    }

    private static void Follow(RegisteredWrite earlier, RegisteredWrite later)
    {
        (earlier.Followers ??= []).Add(later);
        later.BlockedKeyCount++;
    }
}
