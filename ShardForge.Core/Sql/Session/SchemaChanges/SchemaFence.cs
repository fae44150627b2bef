using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Language;
using ShardForge.Sql.Session.Definitions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The last step of every DDL statement: it locks what was changed, and gives new tables and sequences their storage.</summary>
/// <remarks>The commit starts a new epoch of each table whose writers are kept out (<see cref="CommitChecks"/>).</remarks>
internal static class SchemaFence
{
    public static async ValueTask CompleteAsync(DefinitionContext context)
    {
        (SchemaWork work, CatalogChange change) = (context.Schema, context.Change);
        await context.Locks.TakeForChangeAsync().ConfigureAwait(false);
        foreach (Table table in change.Tables.Where(table => table.StorageId >= context.Catalog.NextId).ToArray())
        {
            Table drawn = table with { StorageId = await work.Service.Ids.TakeForTableAsync(context.Cancellation).ConfigureAwait(false) };
            change.Replace(table, drawn);
            work.AddPrivate(drawn.Storage.TablePrefix);
        }

        await RenewSequencesAsync(context).ConfigureAwait(false);
        context.Store.DroppedKeys.AddRange(change.OldStates.Select(SequenceState.PrefixOf));
        foreach (long id in FindChanged(context).SelectMany(pair => FindDependents(context, pair.Old, pair.Table)).Distinct().ToArray())
            new ForeignKeyBuilder(context).AnnounceTo(id);
        (Table Old, Table Table)[] fenced =
            [.. FindChanged(context)
                .Where(static pair => pair.Old.Epoch != pair.Table.Epoch || pair.Old.StorageId != pair.Table.StorageId)];
        foreach ((Table old, Table table) in fenced)
        {
            bool isMoved = old.StorageId != table.StorageId
                || old.Indexes.Any(index => table.Indexes.Any(other => other.Id == index.Id && other.StorageId != index.StorageId));
            if (isMoved && context.Store.Deferred.Concerns(old.Id))
            {
                throw new SqlException(RuntimeState.ObjectInUse,
                    $"cannot {context.Command} \"{old.Name}\" because it has pending trigger events");
            }

            // Nobody has planned with a storage that is new. So it needs no epoch, and none is stored for it.
            if (work.IsPrivate(table))
                change.Replace(table, table with { Epoch = null });
        }

        await context.Locks.TakeForChangeAsync().ConfigureAwait(false);
        if (work.Session.Transaction.Status != TransactionStatus.Idle)
            work.Job.Filled = null;
    }

    /// <summary>Other tables whose writers check foreign keys in key ranges that this change gives up.</summary>
    public static IEnumerable<long> FindDependents(DefinitionContext context, Table old, Table table)
    {
        // Only nodes of older builds validate the index that finds the children of a row.
        bool hasOlderNodes = !context.Store.Client.Context.Features.AreKnown(FeatureLevels.Locks);
        IEnumerable<long> targets = table.ForeignKeys.Where(key => hasOlderNodes
                && !IsSameRange(ReferenceLink.FindIndex(old, key.Columns), ReferenceLink.FindIndex(table, key.Columns)))
            .Select(static key => key.ReferencedTable);
        IEnumerable<long> referring = context.Change.GetReferences(table.Id)
            .Where(reference => reference.Table.Id != table.Id)
            .Where(reference => !IsSameRange(reference.Key.TryFindTarget(old), reference.Key.TryFindTarget(table)))
            .Select(static reference => reference.Table.Id);
        return targets.Concat(referring).Where(id => !context.Schema.IsPrivate(context.Change.GetCurrent(id)));

        bool IsSameRange(TableIndex? before, TableIndex? after) =>
            old.StorageId == table.StorageId && before?.StorageId == after?.StorageId;
    }

    /// <summary>The state of a sequence is written outside of transactions, too.</summary>
    public static async ValueTask RenewSequencesAsync(DefinitionContext context)
    {
        foreach ((long id, long? first) in context.Change.NewStates)
        {
            long state = await context.Schema.Service.Ids.TakeForTableAsync(context.Cancellation).ConfigureAwait(false);
            Sequence sequence = context.Change.GetSequence(id) with { StateId = state };
            context.Change.Put(sequence);
            await context.Schema.Session.Sequences
                .CreateAsync(sequence, first ?? sequence.Start, context.Store.Transaction, context.Cancellation).ConfigureAwait(false);
        }

        context.Change.NewStates.Clear();
    }

    private static IEnumerable<(Table Old, Table Table)> FindChanged(DefinitionContext context) => context.Change.Tables
        .Where(table => table.Id < context.Catalog.NextId).Select(table => (context.Catalog.GetTable(table.Id), table));
}
