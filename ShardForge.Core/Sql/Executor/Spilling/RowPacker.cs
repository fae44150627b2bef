using System.Runtime.InteropServices;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>
/// Compacts rows for an operator that holds many of them. A large statement has hundreds of slots, but one operator's input fills only a
/// few.
/// </summary>
/// <remarks>
/// A packed row has only the slots in which some row so far has differed from <paramref name="seed"/>, in the order in which they were
/// first seen to differ. Not thread-safe.
/// </remarks>
internal sealed class RowPacker(SqlValue[] seed)
{
    // For narrower rows, packing and unpacking cost more than they save.
    private const int WidthMin = 24;

    private readonly List<int> _kept = [], _others = [.. Enumerable.Range(0, seed.Length)];

    /// <summary>Returns a packer, or null if the rows are too narrow to be worth packing.</summary>
    public static RowPacker? For(SqlValue[] seed) => seed.Length < WidthMin ? null : new([.. seed]);

    /// <summary>Packs a row, leaving the first <paramref name="room"/> elements free for the caller.</summary>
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
