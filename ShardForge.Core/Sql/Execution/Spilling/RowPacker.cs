using System.Runtime.InteropServices;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Spilling;

/// <summary>Shortens rows for a step that keeps many: a large statement has hundreds of places, and a step fills few.</summary>
/// <remarks>A packed row has the places in which any row so far has differed from <paramref name="seed"/>, in the order in which they were
/// noticed. One thread at a time.</remarks>
internal sealed class RowPacker(SqlValue[] seed)
{
    // Narrower rows gain less than the two copies cost.
    private const int WidthMin = 24;

    private readonly List<int> _kept = [], _others = [.. Enumerable.Range(0, seed.Length)];

    /// <returns>Null: rows are better kept as they are.</returns>
    public static RowPacker? For(SqlValue[] seed) => seed.Length < WidthMin ? null : new([.. seed]);

    /// <summary><paramref name="room"/>: places at its begin that are left to the caller.</summary>
    public SqlValue[] Pack(SqlValue[] row, int room = 0)
    {
        for (int i = _others.Count - 1; i >= 0; i--)
        {
            int place = _others[i];
            if (row[place].IsIdentical(seed[place]))
                continue;
            _kept.Add(place);
            _others.RemoveAt(i);
        }

        ReadOnlySpan<int> kept = CollectionsMarshal.AsSpan(_kept);
        SqlValue[] packed = new SqlValue[room + kept.Length];
        for (int i = 0; i < kept.Length; i++)
            packed[room + i] = row[kept[i]];
        return packed;
    }

    public SqlValue[] Unpack(ReadOnlySpan<SqlValue> packed)
    {
        SqlValue[] row = seed.AsSpan().ToArray();
        for (int i = 0; i < packed.Length; i++)
            row[_kept[i]] = packed[i];
        return row;
    }
}
