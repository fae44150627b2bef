using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>The last step of every DDL statement: locks the changed objects, and allocates storage for new tables and sequences.</summary>
/// <remarks>The commit then starts a new epoch for each table whose writers are blocked (<c>CommitChecks</c>).</remarks>
internal static class DdlCompletion
{
    public static async ValueTask CompleteAsync(DdlContext context)
    {
        (TransactionDdl work, CatalogChange change) = (context.Schema, context.Change);
        await new DefinitionUpdate(context).RunAsync().ConfigureAwait(false);
        foreach (Table table in change.Tables)
            VirtualColumnRules.Require(table);
        await context.Locks.TakeForChangeAsync().ConfigureAwait(false);
        foreach (Table table in change.Tables.Where(table => table.StorageId >= context.Catalog.NextId).ToArray())
        {
            Table drawn = table with { StorageId = await work.Service.Ids.TakeForTableAsync(context.Cancellation).ConfigureAwait(false) };
            change.Replace(table, drawn);
            work.AddPrivate(drawn.Storage.TablePrefix);
        }

        change.ForgetDroppedParts();
        await RenewSequencesAsync(context).ConfigureAwait(false);
        context.Store.DroppedKeys.AddRange(change.OldStates.Select(SequenceState.PrefixOf));
        foreach (long id in FindChanged(context).SelectMany(pair => FindDependents(context, pair.Old, pair.Table)).Distinct().ToArray())
            new ForeignKeyBuilder(context).StartNewEpochOf(id);
        (Table Old, Table Table)[] fenced =
            [.. FindChanged(context)
                .Where(static pair => pair.Old.Epoch != pair.Table.Epoch || pair.Old.StorageId != pair.Table.StorageId)];
        foreach ((Table old, Table table) in fenced)
        {
            if (old.StorageId != table.StorageId)
                await context.Locks.RefusePendingEventsAsync(old, context.Command).ConfigureAwait(false);

            // No other transaction has a plan for new storage, so it needs no epoch.
            if (work.IsPrivate(table))
                change.Replace(table, table with { Epoch = null });
        }

        await context.Locks.TakeForChangeAsync().ConfigureAwait(false);
        if (work.Session.Transaction.Status != TransactionStatus.Idle)
            work.Job.Filled = null;
    }

    /// <summary>Returns the other tables whose writers check foreign keys in key ranges that this change drops.</summary>
    public static IEnumerable<long> FindDependents(DdlContext context, Table old, Table table)
    {
        bool keepsKeys = old.StorageId == table.StorageId && KeysOf(table).Take(KeysOf(old).Count()).SequenceEqual(KeysOf(old));
        IEnumerable<long> referring = (keepsKeys ? [] : context.Change.GetReferences(table.Id))
            .Where(reference => reference.Table.Id != table.Id && !MovesWithSameKeys(reference.Key))
            .Where(reference => !IsSameRange(reference.Key.TryFindTarget(old), reference.Key.TryFindTarget(table)))
            .Select(static reference => reference.Table.Id);
        return referring.Where(id => !context.Schema.IsPrivate(context.Change.GetCurrent(id)));

        // A rewrite excludes the foreign key checks of other tables by its own lock (R47).
        bool MovesWithSameKeys(ForeignKey key) => old.StorageId != table.StorageId && key.ReferencedColumns.All(id =>
            old.Columns.FirstOrDefault(column => column.Id == id)?.Type == table.Columns[table.IndexOfColumn(id)].Type);

        static IEnumerable<long> KeysOf(Table each) =>
            each.Indexes.Where(static index => index.IsKey).Select(static index => index.StorageId);

        bool IsSameRange(TableIndex? before, TableIndex? after) =>
            old.StorageId == table.StorageId && before?.StorageId == after?.StorageId;
    }

    /// <summary>
    /// Creates the state of each new or restarted sequence under a new storage id, because that state is written outside transactions.
    /// </summary>
    public static async ValueTask RenewSequencesAsync(DdlContext context)
    {
        foreach ((long id, SequenceState? first) in context.Change.NewStates)
        {
            long state = await context.Schema.Service.Ids.TakeForTableAsync(context.Cancellation).ConfigureAwait(false);
            Slot slot = Homes.SystemSlotOf(context.Homes.ForTable(context.Catalog));
            Sequence sequence = context.Change.GetSequence(id) with { StateId = SequenceState.IdOf(state, slot) };
            context.Change.Put(sequence);
            await context.Schema.Session.Sequences.CreateAsync(sequence, first ?? new SequenceState(sequence.Start, IsCalled: false),
                context.Store.Transaction, isOfTruncate: context.Command == "TRUNCATE", context.Cancellation).ConfigureAwait(false);
        }

        context.Change.NewStates.Clear();
    }

    private static IEnumerable<(Table Old, Table Table)> FindChanged(DdlContext context) => context.Change.Tables
        .Where(table => table.Id < context.Catalog.NextId).Select(table => (context.Catalog.GetTable(table.Id), table));
}
