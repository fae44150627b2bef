using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Execution.Joins;

/// <summary>The rows of a <see cref="JoinTable"/> whose key is one integer, unique and with few gaps, as ids mostly are.</summary>
/// <remarks>The key is the place: no hash, no chain and no comparison, and all values lie in one array. Immutable.</remarks>
internal sealed class DenseJoinTable
{
    // Larger ones do not fit into the processor's cache either way, and would need memory that counts.
    private const int ValuesMax = 256 * 1024, PlacesPerRowMax = 8;

    private readonly long _lowest;
    private readonly int[] _rows;           // by key: the row's number plus one; zero: there is none
    private readonly SqlValue[] _values;
    private readonly int[] _places;

    private DenseJoinTable(long lowest, int[] rows, SqlValue[] values, int[] places) =>
        (_lowest, _rows, _values, _places) = (lowest, rows, values, places);

    /// <summary><paramref name="table"/>: in memory, not empty, and without rows whose key is NULL.</summary>
    /// <returns>Null: its keys are not of this kind.</returns>
    public static DenseJoinTable? TryCreate(JoinTable table, JoinSide side)
    {
        int width = side.Places.Length;
        if (side.Keys is not [{ Type.Format: IntegerFormat }] || (long)table.Count * (width + 1) > ValuesMax)
            return null;
        long lowest = table.Entries.Min(static entry => entry[0].Integer), highest = table.Entries.Max(static entry => entry[0].Integer);
        if (unchecked((ulong)(highest - lowest)) >= (ulong)(PlacesPerRowMax * table.Count))
            return null;
        int[] rows = new int[highest - lowest + 1];
        SqlValue[] values = new SqlValue[table.Count * width];
        int count = 0;
        foreach (SqlValue[] entry in table.Entries)
        {
            ref int row = ref rows[entry[0].Integer - lowest];
            if (row != 0)
                return null;
            entry.AsSpan(1, width).CopyTo(values.AsSpan(count * width));
            row = ++count;
        }

        return new DenseJoinTable(lowest, rows, values, side.Places);
    }

    /// <summary>Puts the values of the row with a key into their places. False: there is none.</summary>
    public bool TryCopyTo(SqlValue key, SqlValue[] row)
    {
        ulong at = unchecked((ulong)(key.Integer - _lowest));
        if (key.IsNull || at >= (ulong)_rows.Length || _rows[at] == 0)
            return false;
        int first = (_rows[at] - 1) * _places.Length;
        for (int i = 0; i < _places.Length; i++)
            _values[first + i].CopyTo(ref row[_places[i]]);
        return true;
    }
}
