using System.Collections.Immutable;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Follows the rows that a cursor sees while its own transaction changes their primary keys, for WHERE CURRENT OF.</summary>
/// <remarks>
/// After <c>update t set id = 2 where id = 1; insert into t values (1)</c>, the cursor's row 1 is at key 2. After a delete and the same
/// insert it is gone. A delete alone needs no note, because a lookup then finds nothing. Beyond <see cref="CountMax"/> notes, only the row
/// that the cursor has last asked for is followed.
/// </remarks>
internal sealed class MovedRows(long tableId)
{
    private const int CountMax = 100_000;

    private static readonly Notes s_none = new(ImmutableDictionary.Create<byte[], byte[]?>(ByteOrder.Instance),
        ImmutableDictionary.Create<byte[], byte[]>(ByteOrder.Instance), IsComplete: true);

    /// <summary>
    /// <paramref name="Keys"/> maps the key that the cursor sees to the present one, or to null. <paramref name="Origins"/> is its inverse.
    /// </summary>
    internal sealed record Notes(ImmutableDictionary<byte[], byte[]?> Keys, ImmutableDictionary<byte[], byte[]> Origins, bool IsComplete);

    public long TableId => tableId;

    /// <summary>The state, which a rollback puts back.</summary>
    public Notes State { get; set; } = s_none;

    /// <summary>Notes that a row gives up its key for another, or that the row which had a key is gone.</summary>
    public void Leave(byte[] from, byte[]? to)
    {
        if (!State.Origins.TryGetValue(from, out byte[]? origin) && (!State.IsComplete || State.Keys.ContainsKey(from)))
            return;
        origin ??= from;
        ImmutableDictionary<byte[], byte[]> origins = State.Origins.Remove(from);
        State = State.Keys.Count == CountMax && !State.Keys.ContainsKey(origin) ? s_none with { IsComplete = false }
            : State with { Keys = State.Keys.SetItem(origin, to), Origins = to is null ? origins : origins.SetItem(to, origin) };
    }

    /// <summary>Returns the present key of a row, or null if it is gone.</summary>
    /// <param name="key">The key that the cursor has read.</param>
    /// <param name="isWritten">Whether the transaction has written that key.</param>
    /// <exception cref="SqlException">54000: the row may be among those that were not noted.</exception>
    public byte[]? Follow(byte[] key, bool isWritten)
    {
        if (State.Keys.TryGetValue(key, out byte[]? present))
            return present;
        if (State.IsComplete)
            return key;
        if (isWritten)
        {
            throw new SqlException(SqlState.LimitExceeded,
                $"WHERE CURRENT OF cannot follow a changed row after more than {CountMax} primary keys have changed under its cursor")
            {
                Hint = "Name the row by its primary key, or declare the cursor again.",
            };
        }

        State = new Notes(s_none.Keys.Add(key, key), s_none.Origins.Add(key, key), IsComplete: false);
        return key;
    }
}
