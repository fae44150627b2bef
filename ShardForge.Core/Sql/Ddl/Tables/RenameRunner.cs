using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs the ALTER INDEX, ALTER VIEW and ALTER SEQUENCE actions that change a name, a schema or options.</summary>
internal sealed class RenameRunner(DdlContext context)
{
    public void Run(Alter alter)
    {
        foreach (AlterAction action in alter.Actions)
        {
            bool isKnown = alter.Kind switch
            {
                ObjectKind.Index => RunIndex(alter, action),
                ObjectKind.View => RunView(alter, action),
                ObjectKind.Sequence => RunSequence(alter, action),
                _ => false,
            };
            if (!isKnown)
            {
                throw SqlException.NotSupported($"ALTER {alter.Kind.ToString().ToUpperInvariant()} with {action.GetType().Name}",
                    action.Position);
            }
        }

        context.Change.Finish();
    }

    private IEnumerable<string> SchemasOf(ObjectName name) => name.Schema is { } schema ? [schema] : context.Evaluation.SearchPath;

    private void RequireFree(string schema, string name)
    {
        if (context.Catalog.IsTaken(schema, name))
            throw new SqlException(SqlState.DuplicateTable, $"relation \"{name}\" already exists");
    }

    private bool RunIndex(Alter alter, AlterAction action)
    {
        if (action is not (RenameTo or SetOptions or SetIndexStatistics))
            return false;
        if (FindIndexOwner(alter.Name) is not { } table)
            throw PlanError(alter);
        table = context.Change.GetCurrent(table.Id);
        context.Change.Replace(table, table with
        {
            Indexes = [.. table.Indexes.Select(index => index.Name == alter.Name.Name ? Change(index) : index)],
        });
        return true;

        TableIndex Change(TableIndex index)
        {
            if (action is SetIndexStatistics statistics)
                return SettingAlterations.With(index, statistics);
            if (action is not RenameTo rename)
                return index with
                {
                    Options = StorageOptions.Change(index.Options, StorageOptions.RefusePlacement((SetOptions)action), index.Method),
                };
            RequireFree(table.Schema, rename.NewName);
            return index with { Name = rename.NewName };
        }
    }

    public Table? FindIndexOwner(ObjectName name) => SchemasOf(name)
        .Select(schema => context.Catalog.TryGetIndexOwner(schema, name.Name, out Table? found) ? found : null)
        .FirstOrDefault(static found => found is not null);

    private static SqlException PlanError(Alter alter) => BindContext.MissingRelation(alter.Name);

    private bool RunView(Alter alter, AlterAction action)
    {
        if (context.CreatePlan().FindView(alter.Name) is not { } view)
            throw PlanError(alter);
        View? changed = action switch
        {
            RenameTo rename => view with { Name = rename.NewName },
            SetSchema set => view with { Schema = set.Schema },
            _ => null,
        };
        if (changed is null)
            return false;
        if (!context.Catalog.HasSchema(changed.Schema))
            throw new SqlException(SqlState.UndefinedSchema, $"schema \"{changed.Schema}\" does not exist");
        if (action is SetSchema && changed.Schema == view.Schema)
            return true;
        RequireFree(changed.Schema, changed.Name);
        context.Change.Put(changed);
        return true;
    }

    // ---- sequences

    public Sequence? FindSequence(ObjectName name, bool ifExists)
    {
        foreach (string schema in SchemasOf(name))
        {
            if (context.Catalog.TryGetSequence(schema, name.Name, out Sequence? sequence))
                return sequence;
        }

        return ifExists ? null : throw BindContext.MissingRelation(name);
    }

    private bool RunSequence(Alter alter, AlterAction action)
    {
        if (FindSequence(alter.Name, alter.IfExists) is not { } sequence)
            return true;
        Sequence? changed = action switch
        {
            RenameTo rename => sequence with { Name = rename.NewName },
            SetSchema set => sequence with { Schema = set.Schema },
            _ => null,
        };
        if (changed is null)
            return false;
        if (!context.Catalog.HasSchema(changed.Schema))
            throw new SqlException(SqlState.UndefinedSchema, $"schema \"{changed.Schema}\" does not exist");
        if (action is SetSchema && sequence.OwnerTable != 0)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "cannot move an owned sequence into another schema")
            {
                Detail = $"Sequence \"{sequence.Name}\" is linked to table \"{context.Catalog.GetTable(sequence.OwnerTable).Name}\".",
            };
        }

        if (action is SetSchema && changed.Schema == sequence.Schema)
            return true;
        RequireFree(changed.Schema, changed.Name);
        context.Change.Put(changed);
        return true;
    }
}
