using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Of the entries that an engine has read ahead for a <see cref="MvccCursor"/>, the visible version of each key.</summary>
/// <remarks>It is tried once a scan has come some way, so a short one reads no more than it needs; and seldom where it brings little, as
/// where rows were written all over a table of late.</remarks>
internal struct VersionsAhead
{
    private const int StepsBeforeTry = 16, EntriesThatPayMin = 4;

    private EntriesAhead? _entries;
    private int _at, _count, _steps;

    public readonly bool IsOnVersion => _count > 0;

    public readonly ref readonly EntriesAhead.Entry Current
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => ref _entries![_at];
    }

    /// <summary>False: it stays on the last one.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool MoveNext()
    {
        if (_at + 1 >= _count)
            return false;
        _entries!.PrefetchBeside(_entries[++_at]);
        return true;
    }

    /// <summary>Before the iterator is moved or disposed.</summary>
    public void Clear() => _count = 0;

    /// <summary>Reads ahead, and stands on the first visible version.</summary>
    /// <param name="versions">Moves on even if there is none, but then only over versions that are not to be seen.</param>
    /// <param name="prefix">Of the key on whose visible version the iterator stands.</param>
    /// <param name="readAt">As of when.</param>
    public bool TryRead(IStorageIterator versions, ReadOnlySpan<byte> prefix, Timestamp readAt)
    {
        if (_steps < StepsBeforeTry)
        {
            _steps++;
            return false;
        }

        _entries = (versions as IReadsAhead)?.ReadAhead();
        (_at, _count) = (0, _entries is null ? 0 : KeepVisible(_entries, prefix, readAt));

        // One try may have come at the end of a block.
        _steps = _count >= EntriesThatPayMin ? StepsBeforeTry : _steps == StepsBeforeTry ? StepsBeforeTry + 1 : 0;
        return IsOnVersion;
    }

    private static int KeepVisible(EntriesAhead entries, ReadOnlySpan<byte> prefix, Timestamp readAt)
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
