using System.Runtime.InteropServices;

namespace ShardForge.Replication;

/// <summary>Which writes are registered on which keys, and which of them hold the latches (R09). Guarded by the replica's gate.</summary>
/// <remarks>
/// Keys are known by their 64-bit hashes alone. Two keys with one hash share a latch, which makes somebody wait without need and is never
/// wrong. Most keys have one write, which stands in the table itself; a <see cref="KeyQueue"/> takes its place when a second one comes.
/// </remarks>
internal sealed class KeyLatches
{
    // After a larger transaction the table gives its memory back.
    private const int CapacityKeptMax = 64 * 1024;

    private readonly Dictionary<ulong, object> _byHash = [];

    /// <summary>Queues a write for all its keys; <see cref="RegisteredWrite.BlockedKeyCount"/> says for how many it has to wait.</summary>
    public void Add(RegisteredWrite write)
    {
        foreach (ulong hash in write.KeyHashes)
        {
            ref object? there = ref CollectionsMarshal.GetValueRefOrAddDefault(_byHash, hash, out _);
            there ??= write;
            if (there == write)
                continue;
            if (there is not KeyQueue queue)
                there = queue = new KeyQueue((RegisteredWrite)there);
            queue.Add(write);
        }
    }

    /// <summary>Takes a write out, and passes its latches on.</summary>
    public void Remove(RegisteredWrite write, ReleasedWaiters released)
    {
        foreach (ulong hash in write.KeyHashes)
        {
            if (write.IsQueued && _byHash.GetValueOrDefault(hash) is KeyQueue queue)
            {
                queue.Remove(write, released);
                if (!queue.IsEmpty)
                    continue;
            }

            _byHash.Remove(hash, out object? removed);
            Invariant.Check(removed is null or KeyQueue { IsEmpty: true } || removed == write);
        }

        if (_byHash.Count == 0 && _byHash.Capacity > CapacityKeptMax)
            _byHash.TrimExcess();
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
    public Timestamp HighestFixed(ulong hash) => _byHash.GetValueOrDefault(hash) switch
    {
        KeyQueue queue => queue.HighestFixed,
        RegisteredWrite only => only.CommitTimestamp,
        _ => default,
    };

    public bool Contains(ReadOnlySpan<byte> key) => _byHash.ContainsKey(KeyComparer.Hash(key));

    /// <summary>The writes on a key, in their order.</summary>
    public IReadOnlyList<RegisteredWrite> On(ReadOnlySpan<byte> key) => _byHash.GetValueOrDefault(KeyComparer.Hash(key)) switch
    {
        KeyQueue queue => queue.Writes,
        RegisteredWrite only => new[] { only },
        _ => Array.Empty<RegisteredWrite>(),
    };
}
