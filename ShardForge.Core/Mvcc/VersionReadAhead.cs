using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>
/// The read-ahead of a <see cref="MvccCursor"/>: filters a batch of engine entries down to the visible version of each key.
/// </summary>
/// <remarks>
/// Read-ahead starts only after a number of steps, so a short scan reads no more than it needs. The cursor backs off when batches are
/// small, as they are in a table with scattered recent writes.
/// </remarks>
internal struct VersionReadAhead
{
    private const int StepsBeforeTry = 16, EntriesThatPayMin = 4;

    private ReadAheadBatch? _entries;
    private int _at, _count, _steps;

    public readonly bool IsOnVersion => _count > 0;

    public readonly ref readonly ReadAheadBatch.Entry Current
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => ref _entries![_at];
    }

    /// <summary>Moves to the next version of the batch. At the last one, returns false and stays there.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool MoveNext()
    {
        if (_at + 1 >= _count)
            return false;
        _entries!.PrefetchBeside(_entries[++_at]);
        return true;
    }

    /// <summary>Moves over the next versions of the batch that are plain values, and returns their number.</summary>
    public int SkipPlain(int countMax, ref long valueBytes)
    {
        (int from, int at, long bytes) = (_at, _at, valueBytes);
        for (int last = Math.Min(_count - 1, from + countMax); at < last && VersionHeader.IsPlain(_entries![at + 1].Value, out _);)
        {
            _entries.PrefetchBeside(_entries[++at]);
            bytes += _entries[at].Value.Length;
        }

        (_at, valueBytes) = (at, bytes);
        return at - from;
    }

    /// <summary>Drops the batch. Call this before the iterator is moved or disposed.</summary>
    public void Clear() => _count = 0;

    /// <summary>Reads a batch ahead and moves to its first visible version. Returns false if there is none.</summary>
    /// <param name="versions">The engine iterator. Even if the result is false it may have moved, but only over invisible versions.</param>
    /// <param name="prefix">The prefix of the key on whose visible version the iterator stands.</param>
    /// <param name="readAt">The read timestamp.</param>
    public bool TryRead(IStorageIterator versions, ReadOnlySpan<byte> prefix, Timestamp readAt)
    {
        if (_steps < StepsBeforeTry)
        {
            _steps++;
            return false;
        }

        _entries = (versions as IBatchIterator)?.ReadAhead();
        (_at, _count) = (0, _entries is null ? 0 : KeepVisible(_entries, prefix, readAt));

        // A single small batch may just be the end of a block, so back off only after two in a row.
        _steps = _count >= EntriesThatPayMin ? StepsBeforeTry : _steps == StepsBeforeTry ? StepsBeforeTry + 1 : 0;
        return IsOnVersion;
    }

    private static int KeepVisible(ReadAheadBatch entries, ReadOnlySpan<byte> prefix, Timestamp readAt)
    {
        int count = 0;
        for (int i = 0; i < entries.Count; i++)
        {
            ReadOnlySpan<byte> key = entries[i].Key;
            if (key.Length <= MvccKey.SuffixBytes)
                MvccCursor.ThrowMalformed(key);
            if (MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]) > readAt || ShortBytes.AreEqual(key[..^MvccKey.SuffixBytes], prefix))
                continue;
            prefix = key[..^MvccKey.SuffixBytes];
            if (count != i)
                entries[count] = entries[i];
            count++;
        }

        return count;
    }
}
