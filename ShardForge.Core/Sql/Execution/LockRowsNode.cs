using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>A table whose rows a query locks. <paramref name="KeySlot"/>, <paramref name="ValueSlot"/>: of the row in the store.</summary>
internal sealed record RowsToLock(string Table, int KeySlot, int ValueSlot, LockWait Wait, bool IsShared);

/// <summary>Locks rows that were read, in their order and no more than a LIMIT above wants. One that has changed since makes the statement
/// begin again.</summary>
internal sealed class LockRowsNode(PlanNode input, IReadOnlyList<RowsToLock> tables, BoundExpression? limit = null,
    BoundExpression? offset = null) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => "LockRows";

    public LockRowsNode WithLimit(BoundExpression? wanted, BoundExpression? skipped) => new(input, tables, wanted, skipped);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long left = LimitNode.CountWanted(limit, offset, run, seed);
        bool waits = tables.All(static table => table is { Wait: LockWait.Wait, IsShared: false });
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            List<SqlValue[]> locked = waits ? rows[..(int)Math.Min(left, rows.Count)] : [];
            if (waits)
            {
                foreach (RowsToLock table in tables)
                    await LockAsync(locked, table.KeySlot, table.ValueSlot, run).ConfigureAwait(false);
            }
            else
            {
                for (int i = 0; i < rows.Count && locked.Count < left; i++)
                {
                    if (await TryLockAsync(rows[i], run).ConfigureAwait(false))
                        locked.Add(rows[i]);
                }
            }

            if (locked.Count > 0)
                yield return locked;
            left -= locked.Count;
            if (left == 0)
                yield break;
        }
    }

    /// <returns>False: another transaction has it, or it is gone, and SKIP LOCKED leaves it out.</returns>
    private async ValueTask<bool> TryLockAsync(SqlValue[] row, StatementRun run)
    {
        foreach (RowsToLock table in tables)
        {
            if (row[table.KeySlot].IsNull)
                continue;
            if (table is { Wait: LockWait.Wait, IsShared: false })
            {
                await LockAsync([row], table.KeySlot, table.ValueSlot, run).ConfigureAwait(false);
                continue;
            }

            (bool isLocked, byte[]? value) =
                await run.Store
                .TryLockAsync(row[table.KeySlot].Bytes, table.IsShared, table.Wait == LockWait.Wait, run.Cancellation)
                    .ConfigureAwait(false);
            if (!isLocked && table.Wait == LockWait.NoWait)
                throw new SqlException(RuntimeState.LockNotAvailable, $"could not obtain lock on row in relation \"{table.Table}\"");
            if (!isLocked || (value is null && table.Wait != LockWait.Wait))
                return false;
            if (!row[table.ValueSlot].Bytes.AsSpan().SequenceEqual(value))
                throw run.Store.LocksRows ? new StatementOutdatedException() : new TransactionConflictException("A row has changed.");
        }

        return true;
    }

    /// <exception cref="StatementOutdatedException">A row is not what it was in the statement's snapshot.</exception>
    public static async ValueTask LockAsync(List<SqlValue[]> rows, int keySlot, int valueSlot, StatementRun run)
    {
        if (!run.Store.LocksRows)
            return;
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[rows.Count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = rows[i][keySlot].IsNull ? default : rows[i][keySlot].Bytes;
        ReadOnlyMemory<byte>[] asked = Array.FindAll(keys, static key => !key.IsEmpty);
        byte[]?[] values = await run.Store.GetToWriteAsync(asked, run.Cancellation).ConfigureAwait(false);
        int next = 0;
        for (int i = 0; i < keys.Length; i++)
        {
            if (!keys[i].IsEmpty && !rows[i][valueSlot].Bytes.AsSpan().SequenceEqual(values[next++]))
                throw new StatementOutdatedException();
        }
    }
}
