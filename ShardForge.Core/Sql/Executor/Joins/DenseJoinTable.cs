using System.Numerics;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// An immutable, directly indexed copy of a <see cref="JoinTable"/> whose key is a single unique integer with few gaps, as ids usually are.
/// </summary>
/// <remarks>
/// The key is the array index, so there is no hash, chain or comparison. The scanned rows compete for the CPU cache, so a probe touches as
/// little memory as possible: one bit, plus eight bytes for each numeric column other than the key.
/// </remarks>
internal sealed class DenseJoinTable
{
    // A larger table would not fit in the CPU cache anyway, and its memory would have to be accounted for.
    private const int ValuesMax = 256 * 1024, PlacesPerRowMax = 8, WordKeys = 64;

    private readonly long _lowest;
    private readonly (ulong Present, int RowsBefore)[] _words;      // rows are numbered in the order of their keys
    private readonly Column[] _columns;
    private readonly int[] _entries;

    private DenseJoinTable(long lowest, int[] byKey, JoinTable table)
    {
        (_lowest, _words) = (lowest, new (ulong, int)[(byKey.Length + WordKeys - 1) / WordKeys]);
        List<int> rows = new(table.Count);
        for (int at = 0; at < byKey.Length; at++)
        {
            if (at % WordKeys == 0)
                _words[at / WordKeys].RowsBefore = rows.Count;
            if (byKey[at] == 0)
                continue;
            _words[at / WordKeys].Present |= 1UL << (at % WordKeys);
            rows.Add(byKey[at] - 1);
        }

        _entries = [.. rows];
        _columns = [.. table.Columns.Select(column => Column.Of(column.Slot, table, rows, column.Column))];
    }

    /// <summary>Builds the dense table. <paramref name="table"/> must be in memory and not empty.</summary>
    /// <returns>The dense table, or null if the keys are not unique, dense integers.</returns>
    public static DenseJoinTable? TryCreate(JoinTable table, JoinSide side)
    {
        if (side.Keys is not [{ Type.Format: IntegerFormat }] || (long)table.Count * table[0].Length > ValuesMax)
            return null;
        (long lowest, ulong span) = table.RangeOf(0);
        if (span >= (ulong)(PlacesPerRowMax * table.Count))
            return null;
        int[] byKey = new int[span + 1];        // entry number + 1
        for (int i = 0; i < table.Count; i++)
        {
            SqlValue key = table[i][0];
            if (key.IsNull || byKey[key.Integer - lowest] != 0)
                return null;
            byKey[key.Integer - lowest] = i + 1;
        }

        return new DenseJoinTable(lowest, byKey, table);
    }

    /// <summary>Returns the number that the <see cref="JoinTable"/> has for a row of this table.</summary>
    public int EntryOf(int number) => _entries[number];

    /// <summary>Copies the values of the row with a key into their slots. Returns false if there is no such row.</summary>
    public bool TryCopyTo(SqlValue key, SqlValue[] row, out int number)
    {
        number = 0;
        ulong at = unchecked((ulong)(key.Integer - _lowest)), bit = 1UL << (int)(at % WordKeys);
        if (key.IsNull || at / WordKeys >= (ulong)_words.Length)
            return false;
        (ulong present, number) = _words[at / WordKeys];
        if ((present & bit) == 0)
            return false;
        number += BitOperations.PopCount(present & (bit - 1));
        foreach (ref readonly Column column in _columns.AsSpan())
        {
            SqlValue value = column.Values?[number] ?? new(column.Bits?[number] ?? key.Integer, column.Reference);
            value.CopyTo(ref row[column.Place]);
        }

        return true;
    }

    /// <summary>
    /// One column, in the most compact of three forms: whole values; only their inline bits, if all share one reference; or nothing, if
    /// those bits equal the keys.
    /// </summary>
    private readonly record struct Column(int Place, SqlValue[]? Values, long[]? Bits, object? Reference)
    {
        public static Column Of(int place, JoinTable table, List<int> entries, int at)
        {
            object? reference = table[0][at].Reference;
            if (!entries.TrueForAll(entry => ReferenceEquals(table[entry][at].Reference, reference)))
                return new(place, [.. entries.Select(entry => table[entry][at])], Bits: null, Reference: null);
            bool isKey = entries.TrueForAll(entry => table[entry][at].Integer == table[entry][0].Integer);
            return new(place, Values: null, isKey ? null : [.. entries.Select(entry => table[entry][at].Integer)], reference);
        }
    }
}
