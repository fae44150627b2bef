using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Session.Definitions;

/// <summary>TRUNCATE: the table goes on with another storage, without rows. Those of the old one are taken out of the store behind the
/// commit.</summary>
/// <remarks>Writers that planned with the old storage are kept out by its epoch, so none of them is told of a row that is gone.</remarks>
internal sealed class TruncateRunner(DefinitionContext context)
{
    public void Run(Truncate truncate)
    {
        List<Table> tables = [];
        foreach (NamedTable name in truncate.Tables)
        {
            Table table = context.CreatePlan().GetTable(name.Name);
            if (!tables.Contains(table))
                tables.Add(table);
        }

        // The list grows while it is walked: what refers to a table that was added refers to one that is emptied.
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
        context.Change.Replace(old, old with { StorageId = context.Change.TakeId(), Epoch = null });
        if (restartsIdentity)
        {
            foreach (Sequence sequence in context.Catalog.Sequences.Where(sequence => sequence.OwnerTable == old.Id))
                context.Change.Restart(sequence);
        }

        context.Store.DroppedKeys.Add(old.Storage.TablePrefix);
    }
}
