using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// Returns one row with the next value for a serial or identity column. Used when the column's default must run as a plan step, as when
/// only some rows use DEFAULT.
/// </summary>
internal sealed class NextValueNode(Sequence sequence, bool needsPrivilege, int slot) : PlanNode
{
    public uint Oid => Oids.Of(sequence.Id);

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Int8)];

    public override string Describe() => "nextval";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        if (needsPrivilege)
            Authorization.Check(run.Context, sequence.Id, Privileges.Usage | Privileges.Update);
        SqlValue[] row = Copy(seed);
        row[slot] = SqlValue.From(await run.Sequences!.NextAsync(sequence, run.Cancellation).ConfigureAwait(false));
        yield return [row];
    }
}
