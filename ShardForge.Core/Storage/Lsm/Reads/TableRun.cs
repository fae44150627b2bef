using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// An immutable sorted run for reads: one level, or a single level 0 SSTable. Finds a key's SSTable by searching a dense array of
/// abbreviated end keys.
/// </summary>
internal sealed class TableRun
{
    private readonly TableFile[] _tables;
    private readonly ulong[] _endWords;        // eight bytes of each SSTable's end key, after the prefix common to all
    private readonly int _prefixBytes;

    public TableRun(TableFile[] tables)
    {
        _tables = tables;
        _prefixBytes = tables[0].End.AsSpan().CommonPrefixLength(tables[^1].End);
        _endWords = new ulong[tables.Length];
        for (int at = 0; at < tables.Length; at++)
            _endWords[at] = AbbreviatedKey.Of(tables[at].End.AsSpan(_prefixBytes));
    }

    public int Count => _tables.Length;

    public TableFile this[int at] => _tables[at];

    /// <summary>Returns all runs of a version, from newest to oldest.</summary>
    public static TableRun[] Of(LsmVersion version)
    {
        List<TableRun> runs = [];
        foreach (TableFile table in version.Levels[0])
            runs.Add(new([table]));
        foreach (TableFile[] level in version.Levels.AsSpan(1))
        {
            if (level.Length > 0)
                runs.Add(new(level));
        }

        return runs.ToArray();
    }

    /// <summary>Returns the index of the first SSTable that ends after a key, or the count if none does.</summary>
    public unsafe int FindEndingAfter(ReadOnlySpan<byte> key)
    {
        int low = 0;
        if (_tables.Length > 1)
        {
            ReadOnlySpan<byte> prefix = _tables[0].End.AsSpan(0, _prefixBytes);
            if (!key.StartsWith(prefix))
                return key.SequenceCompareTo(prefix) < 0 ? 0 : _tables.Length;
            fixed (ulong* words = _endWords)
                low = AbbreviatedKey.LowerBound(words, 0, _tables.Length, AbbreviatedKey.Of(key[_prefixBytes..]));
        }

        // Resolve ties between abbreviated keys with the full keys. Ties are rare, because SSTables are large.
        while (low < _tables.Length && key.SequenceCompareTo(_tables[low].End) >= 0)
            low++;
        return low;
    }

    /// <summary>Returns the SSTable whose key range contains a key, or null.</summary>
    public TableFile? FindTable(ReadOnlySpan<byte> key)
    {
        int at = FindEndingAfter(key);
        return at < _tables.Length && key.SequenceCompareTo(_tables[at].Smallest) >= 0 ? _tables[at] : null;
    }
}
