using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Runs TRUNCATE by switching the table to new, empty storage. The old rows are deleted in the background after the commit.
/// </summary>
/// <remarks>
/// A writer that planned with the old storage fails that storage's epoch check, so it cannot commit a row that would be lost.
/// </remarks>
internal sealed class TruncateRunner(DdlContext context)
{
    public async ValueTask RunAsync(Truncate truncate)
    {
        // A step that another statement implies, such as ON COMMIT DELETE ROWS, fires no triggers.
        List<Table> tables = FindTables(truncate);
        foreach (Table table in truncate.IsCascade ? tables.Skip(FindNamed(truncate).Count()) : [])
            context.Notice($"truncate cascades to table \"{table.Name}\"");
        if (context.Evaluation.SkipsPrivilegeChecks || !TruncateTriggers.AreOn(context.Catalog, tables))
        {
            Empty(tables, truncate);
            return;
        }

        DdlContext next = await TruncateTriggers.FireAsync(context, tables, isAfter: false).ConfigureAwait(false);
        TruncateRunner current = new(next);
        current.Empty(current.FindTables(truncate), truncate);
        await TruncateTriggers.FireAsync(await next.ReloadAsync().ConfigureAwait(false), tables, isAfter: true).ConfigureAwait(false);
    }

    private IEnumerable<Table> FindNamed(Truncate truncate) =>
        truncate.Tables.Select(name => context.CreatePlan().GetTable(name.Name)).DistinctBy(static table => table.Id);

    private List<Table> FindTables(Truncate truncate)
    {
        List<Table> tables = [.. FindNamed(truncate)];

        // The list grows during the loop, because CASCADE also truncates the tables that reference the added ones.
        for (int i = 0; i < tables.Count; i++)
        {
            foreach (Reference reference in context.Catalog.ReferencesTo(tables[i].Id))
            {
                if (tables.Contains(reference.Table))
                    continue;
                if (!truncate.IsCascade)
                    throw StillReferenced(tables[i], reference.Table);
                tables.Add(reference.Table);
            }
        }

        return tables;
    }

    private void Empty(List<Table> tables, Truncate truncate)
    {
        TransactionJournal.AddTruncate(context.Store, context.Catalog, tables,
            (truncate.IsCascade ? TruncateOptions.Cascade : TruncateOptions.None)
            | (truncate.RestartsIdentity ? TruncateOptions.RestartIdentity : TruncateOptions.None));
        foreach (Table table in tables)
            Empty(table, truncate.RestartsIdentity);
        context.Change.Finish();
    }

    private static SqlException StillReferenced(Table table, Table from) =>
        new(SqlState.FeatureNotSupported, "cannot truncate a table referenced in a foreign key constraint")
        {
            Detail = $"Table \"{from.Name}\" references \"{table.Name}\".",
            Hint = $"Truncate table \"{from.Name}\" at the same time, or use TRUNCATE ... CASCADE.",
        };

    private void Empty(Table old, bool restartsIdentity)
    {
        // A statement that only implies this one decides about its indexes itself.
        Table table = context.Evaluation.SkipsPrivilegeChecks ? old : IndexReadiness.AfterCopy(old);
        context.Change.Replace(old, table with { StorageId = context.Change.TakeId(), Epoch = null });
        TableMarks.Write(context.Store, old, TableMark.Truncated);
        if (restartsIdentity)
        {
            TableMarks.Write(context.Store, old, TableMark.RestartedIdentity);
            foreach (Sequence sequence in context.Catalog.SequencesOf(old.Id))
                context.Change.Restart(sequence);
        }

        context.Store.DroppedKeys.Add(old.Storage.TablePrefix);
    }
}
