namespace ShardForge.Replication;

/// <summary>Which writes are registered on which keys, and which of them hold the latches (R09). Guarded by the replica's gate.</summary>
/// <remarks>
/// Keys are known by their 64-bit hashes alone. Two keys with one hash share a latch, which makes somebody wait without need and is never
/// wrong. Most keys have one write, which stands in the table itself; a <see cref="KeyQueue"/> takes its place when a second one comes.
/// </remarks>
internal sealed class KeyLatches
{
    private readonly LatchTable _byHash = new();

    /// <summary>Queues a write for all its keys; <see cref="RegisteredWrite.BlockedKeyCount"/> says for how many it has to wait.</summary>
    public void Add(RegisteredWrite write)
    {
        for (int i = 0; i < write.KeyHashes.Length; i++)
        {
            _byHash.PrefetchAhead(write.KeyHashes, i);
            ref object? there = ref _byHash.GetOrAdd(write.KeyHashes[i], write);
            if (there == write)
                continue;
            if (there is not KeyQueue queue)
                there = queue = new KeyQueue((RegisteredWrite)there!);
            queue.Add(write);
        }
    }

    /// <summary>Takes a write out, and passes its latches on.</summary>
    public void Remove(RegisteredWrite write, ReleasedWaiters released)
    {
        for (int i = 0; i < write.KeyHashes.Length; i++)
        {
            _byHash.PrefetchAhead(write.KeyHashes, i);
            ulong hash = write.KeyHashes[i];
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

    /// <summary>The write has got its commit timestamp.</summary>
    public void NoteFixed(RegisteredWrite write)
    {
        if (!write.IsQueued)
            return;
        foreach (ulong hash in write.KeyHashes)
        {
            if (_byHash[hash] is KeyQueue queue)
                queue.HighestFixed = Timestamp.Later(queue.HighestFixed, write.CommitTimestamp);
        }
    }

    /// <summary>The highest commit timestamp that was fixed on a key since it last had no write.</summary>
    public Timestamp HighestFixed(ulong hash) => _byHash[hash] switch
    {
        KeyQueue queue => queue.HighestFixed,
        RegisteredWrite only => only.CommitTimestamp,
        _ => default,
    };

    public bool Contains(ulong hash) => _byHash[hash] is not null;

    /// <summary>The writes on a key, in their order.</summary>
    public IReadOnlyList<RegisteredWrite> On(ReadOnlySpan<byte> key) => _byHash[KeyComparer.Hash(key)] switch
    {
        KeyQueue queue => queue.Writes,
        RegisteredWrite only => new[] { only },
        _ => Array.Empty<RegisteredWrite>(),
    };
}
