using System.Numerics;
using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Reads;

/// <summary>Which prefixes a range of one shard has in any version: a Bloom filter in memory, which grows by segments.</summary>
/// <remarks><code>
/// Counting ── many scans found nothing ─► Filling ── the range is read to its end ─► Ready      too large ─► GivenUp
/// </code>
/// From Filling on it hears of every batch after the engine has it, so a key is either met by the filling or heard of. An index that is
/// seldom searched costs nothing, and no search waits for the filling (<see cref="PrefixFilling"/>).
/// <para>Threads: read without a lock; one filler at a time; bits are set under the lock.</para></remarks>
internal sealed class PrefixFilter(KeyPrefixes prefixes, PrefixFilters owner)
{
    private const int MissesBeforeFilling = 64, StepKeys = 4_096, FirstWords = 1_024, Growth = 2, StackKeyBytes = 256;

    // With four bits for each in one word, one absent prefix in 200 passes a full segment.
    private const int PrefixesPerWord = 4;

    private readonly Lock _gate = new();
    private readonly KeyRange _versions = MvccKey.PrefixRange(KeySpace.Version, prefixes.Head.Span);
    private volatile ulong[][]? _segments = [];     // null: given up
    private volatile State _state;
    private byte[]? _fillFrom;
    private int _missCount, _room, _firstWords = FirstWords;

    private enum State
    {
        Counting,
        Filling,
        Ready,
        GivenUp,
    }

    public KeyPrefixes Prefixes => prefixes;

    /// <summary>Since its owner last looked.</summary>
    public bool IsUsed { get; set; } = true;

    public long Bytes => _segments?.Sum(static segment => (long)segment.Length * sizeof(ulong)) ?? 0;

    /// <summary>True: no version of any key has the prefix with this hash.</summary>
    public bool Excludes(ulong hash) => _state == State.Ready && !MayContain(hash);

    /// <summary>Has the word fetched that <see cref="Excludes"/> reads first.</summary>
    public unsafe void Prefetch(ulong hash)
    {
        if (_segments is [var newest, ..])
            Common.Prefetch.Line(Unsafe.AsPointer(ref newest[WordOf(hash, newest)]));
    }

    /// <summary>A scan has read the engine and found nothing.</summary>
    /// <returns>True, once: the caller sees to the filling.</returns>
    public bool NoteMiss() => _state == State.Counting && ++_missCount >= MissesBeforeFilling && TryChange(State.Counting, State.Filling);

    /// <summary>A step of the filling, of some milliseconds.</summary>
    /// <returns>False: it was the last one.</returns>
    public bool Fill(IStorageEngine engine)
    {
        if (_state == State.Filling && (FillSome(engine) || TryBeginInOneSegment()))
            return true;
        TryChange(State.Filling, State.Ready);
        return false;
    }

    /// <summary>It excludes nothing from now on, and its memory is free for others.</summary>
    public void GiveUp()
    {
        lock (_gate)
            (_state, _segments) = (State.GivenUp, null);
    }

    /// <summary>The engine has got a batch.</summary>
    public void NoteWritten(ReadOnlySpan<byte> encodedBatch)
    {
        lock (_gate)
        {
            for (StorageBatchReader reader = new(encodedBatch); _state is State.Filling or State.Ready && reader.MoveNext();)
            {
                if (reader.Kind == StorageOperationKind.Put && reader.Key.StartsWith(_versions.Start.Span))
                    AddLocked(reader.Key);
            }
        }
    }

    private bool TryChange(State from, State to)
    {
        lock (_gate)
        {
            if (_state != from)
                return false;
            _state = to;
            return true;
        }
    }

    // Each segment costs a search a miss of the processor's cache. The first filling has shown how large a single one has to be.
    private bool TryBeginInOneSegment()
    {
        lock (_gate)
        {
            if (_segments is not { Length: > 1 } segments || _firstWords != FirstWords)
                return false;
            int usedWords = segments.Sum(static segment => segment.Length) - (_room / PrefixesPerWord);
            _firstWords = (int)BitOperations.RoundUpToPowerOf2((uint)usedWords + 1);
            (_segments, _room, _fillFrom) = ([], 0, null);
            return true;
        }
    }

    // False: the range has no more.
    private bool FillSome(IStorageEngine engine)
    {
        using IStorageIterator versions = engine.Scan(_fillFrom is null ? _versions : KeyRange.Between(_fillFrom, _versions.End));
        for (int count = 0; versions.MoveNext(); count++)
        {
            if (count == StepKeys)
            {
                _fillFrom = versions.Key.ToArray();
                return true;
            }

            lock (_gate)
                AddLocked(versions.Key);
        }

        return false;
    }

    private void AddLocked(ReadOnlySpan<byte> engineKey)
    {
        Span<byte> key = engineKey.Length <= StackKeyBytes ? stackalloc byte[engineKey.Length] : new byte[engineKey.Length];
        if (!MvccKey.TryReadVersion(engineKey, key, out int keyBytes, out _))
        {
            GiveUp();       // scans are to meet the damage
            return;
        }

        ulong hash = KeyComparer.Hash(prefixes.PrefixOf(key[..keyBytes]));
        if (MayContain(hash) || (_room == 0 && !TryGrowLocked()))
            return;
        ulong[] newest = _segments![0];
        Interlocked.Or(ref newest[WordOf(hash, newest)], BitsOf(hash));
        _room--;
    }

    private bool TryGrowLocked()
    {
        int words = _segments is [var newest, ..] ? Growth * newest.Length : _firstWords;
        if (!owner.HasRoomFor((long)words * sizeof(ulong)))
        {
            GiveUp();
            return false;
        }

        (_segments, _room) = ([new ulong[words], .. _segments!], PrefixesPerWord * words);
        return true;
    }

    private bool MayContain(ulong hash)
    {
        if (_segments is not { } segments)
            return true;
        ulong bits = BitsOf(hash);
        foreach (ulong[] segment in segments)
        {
            if ((segment[WordOf(hash, segment)] & bits) == bits)
                return true;
        }

        return false;
    }

    private static int WordOf(ulong hash, ulong[] segment) => (int)(hash >> 33) & (segment.Length - 1);

    private static ulong BitsOf(ulong hash) =>
        (1UL << (int)(hash & 63)) | (1UL << (int)((hash >> 6) & 63)) | (1UL << (int)((hash >> 12) & 63)) | (1UL << (int)((hash >> 18) & 63));
}
