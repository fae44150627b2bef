using System.Numerics;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Execution.Joins;

/// <summary>The rows of a <see cref="JoinTable"/> whose key is one integer, unique and with few gaps, as ids mostly are.</summary>
/// <remarks>The key is the place: no hash, no chain and no comparison. A scan's rows pass through the processor's cache meanwhile, so a
/// search touches as little as it can: a bit, and eight bytes for each number that is not the key itself. Immutable.</remarks>
internal sealed class DenseJoinTable
{
    // Larger ones do not fit into the processor's cache either way, and would need memory that counts.
    private const int ValuesMax = 256 * 1024, PlacesPerRowMax = 8, WordKeys = 64;

    private readonly long _lowest;
    private readonly (ulong Present, int RowsBefore)[] _words;      // rows are numbered in the order of their keys
    private readonly Column[] _columns;

    private DenseJoinTable(long lowest, SqlValue[]?[] byKey, int[] places)
    {
        (_lowest, _words) = (lowest, new (ulong, int)[(byKey.Length + WordKeys - 1) / WordKeys]);
        List<SqlValue[]> rows = new(byKey.Length);
        for (int at = 0; at < byKey.Length; at++)
        {
            if (at % WordKeys == 0)
                _words[at / WordKeys].RowsBefore = rows.Count;
            if (byKey[at] is not { } entry)
                continue;
            _words[at / WordKeys].Present |= 1UL << (at % WordKeys);
            rows.Add(entry);
        }

        _columns = [.. places.Select((place, i) => Column.Of(place, rows, 1 + i))];
    }

    /// <summary><paramref name="table"/>: in memory, not empty, and without rows whose key is NULL.</summary>
    /// <returns>Null: its keys are not of this kind.</returns>
    public static DenseJoinTable? TryCreate(JoinTable table, JoinSide side)
    {
        if (side.Keys is not [{ Type.Format: IntegerFormat }] || (long)table.Count * (side.Places.Length + 1) > ValuesMax)
            return null;
        long lowest = table.Entries.Min(static entry => entry[0].Integer), highest = table.Entries.Max(static entry => entry[0].Integer);
        if (unchecked((ulong)(highest - lowest)) >= (ulong)(PlacesPerRowMax * table.Count))
            return null;
        SqlValue[]?[] byKey = new SqlValue[highest - lowest + 1][];
        foreach (SqlValue[] entry in table.Entries)
        {
            if (byKey[entry[0].Integer - lowest] is not null)
                return null;
            byKey[entry[0].Integer - lowest] = entry;
        }

        return new DenseJoinTable(lowest, byKey, side.Places);
    }

    /// <summary>Puts the values of the row with a key into their places. False: there is none.</summary>
    public bool TryCopyTo(SqlValue key, SqlValue[] row)
    {
        ulong at = unchecked((ulong)(key.Integer - _lowest)), bit = 1UL << (int)(at % WordKeys);
        if (key.IsNull || at / WordKeys >= (ulong)_words.Length)
            return false;
        (ulong present, int number) = _words[at / WordKeys];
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

    /// <summary>Its values; or their bits, where all have one reference; or neither, where those are the keys.</summary>
    private readonly record struct Column(int Place, SqlValue[]? Values, long[]? Bits, object? Reference)
    {
        public static Column Of(int place, List<SqlValue[]> entries, int at)
        {
            object? reference = entries[0][at].Reference;
            if (!entries.TrueForAll(entry => ReferenceEquals(entry[at].Reference, reference)))
                return new(place, [.. entries.Select(entry => entry[at])], Bits: null, Reference: null);
            bool isKey = entries.TrueForAll(entry => entry[at].Integer == entry[0].Integer);
            return new(place, Values: null, isKey ? null : [.. entries.Select(entry => entry[at].Integer)], reference);
        }
    }
}
