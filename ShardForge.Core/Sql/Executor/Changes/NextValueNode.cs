using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// Returns one row with the next value for a serial or identity column. Used when the column's default must run as a plan step, as when
/// only some rows use DEFAULT.
/// </summary>
internal sealed class NextValueNode(Sequence sequence, bool needsPrivilege, int slot) : PlanNode
{
    public uint Oid => Oids.Of(sequence.Id);

    /// <summary>The column, if it gets its numbers from this node's pool (R291).</summary>
    public PooledKey? Pooled { get; init; }

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Int8)];

    public override string Describe() => "nextval";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        if (needsPrivilege)
            Authorization.Check(run.Context, sequence.Id, Privileges.Usage | Privileges.Update);
        SqlValue[] row = Copy(seed);
        ValueTask<long> number = Pooled is null ? run.Sequences!.NextAsync(sequence, run.Cancellation)
            : run.Sequences!.NextAsync(new NewKey(Pooled, Row: null, run.Transaction), run, run.Cancellation);
        row[slot] = SqlValue.From(await number.ConfigureAwait(false));
        yield return [row];
    }
}
