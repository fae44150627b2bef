using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs DROP for tables, views, indexes, sequences and schemas.</summary>
internal sealed class DropRunner(DdlContext context)
{
    private readonly List<Table> _tables = [];
    private readonly List<View> _views = [];

    public void Run(Drop drop)
    {
        bool isChanged = false;
        foreach (ObjectName name in drop.Names)
        {
            isChanged |= drop.Kind switch
            {
                ObjectKind.Table => DropTable(name, drop),
                ObjectKind.View => DropView(name, drop),
                ObjectKind.Index => DropIndex(name, drop),
                ObjectKind.Sequence => DropSequence(name, drop),
                ObjectKind.Schema => DropSchema(name, drop),
                _ => throw SqlException.NotSupported($"DROP {drop.Kind.ToString().ToUpperInvariant()}", drop.Position),
            };
        }

        if (_tables.Count + _views.Count > 0)
        {
            string what = drop.Names.Count > 1 ? "desired object(s)"
                : _views.Count > 0 ? $"view {NameOf(_views[0])}" : $"table {NameOf(_tables[0])}";
            DropAll(what, schema: null, drop.IsCascade);
        }

        if (isChanged)
            context.Change.Finish();
    }

    private T? Find<T>(ObjectName name, Func<string, T?> inSchema) where T : class =>
        name.Schema is { } schema
            ? inSchema(context.Evaluation.ResolveSchema(schema))
                : context.Evaluation.SearchPath.Select(inSchema).FirstOrDefault(static found => found is not null);

    /// <returns>Always false, which tells the caller that nothing was dropped.</returns>
    private bool SkipMissing(Drop drop, SqlException error)
    {
        context.Skip(error, drop.IfExists);
        return false;
    }

    private bool DropTable(ObjectName name, Drop drop)
    {
        Table? table = Find(name, schema => context.Catalog.TryGetTable(schema, name.Name, out Table? found) ? found : null);
        if (table is null)
        {
            if (context.CreatePlan().FindView(name) is not null)
            {
                throw new SqlException(SqlState.WrongObjectType, $"\"{name}\" is not a table")
                {
                    Hint = "Use DROP VIEW to remove a view.",
                };
            }

            return SkipMissing(drop, new SqlException(SqlState.UndefinedTable, $"table \"{name}\" does not exist"));
        }

        _tables.Add(table);
        return true;
    }

    private bool DropView(ObjectName name, Drop drop)
    {
        if (context.CreatePlan().FindView(name) is not { } view)
        {
            if (context.CreatePlan().FindTable(name) is not null)
            {
                throw new SqlException(SqlState.WrongObjectType, $"\"{name}\" is not a view")
                {
                    Hint = "Use DROP TABLE to remove a table.",
                };
            }

            return SkipMissing(drop, new SqlException(SqlState.UndefinedTable, $"view \"{name}\" does not exist"));
        }

        _views.Add(view);
        return true;
    }

    /// <summary>Drops the collected tables and views together, so that dependencies among them do not need CASCADE.</summary>
    private void DropAll(string what, string? schema, bool isCascade)
    {
        Table[] all = [.. _tables.SelectMany(context.Catalog.TreeOf).DistinctBy(static table => table.Id)];
        _tables.Clear();
        _tables.AddRange(all);
        List<string> dependents = [];
        HashSet<long> dropped = [.. _tables.Select(static table => table.Id), .. _views.Select(static view => view.Id)];
        if (schema is not null)
        {
            dependents.AddRange(_tables.Where(table => !dropped.Contains(table.Parent)).Select(table => $"table {NameOf(table)}")
                .Concat(_views.Select(view => $"view {NameOf(view)}"))
                .Concat(FreeSequencesIn(schema).Select(each => $"sequence {SearchPaths.Qualify(schema, each.Name, context.Evaluation)}"))
                .Select(name => $"{name} depends on schema {schema}"));
        }

        for (int i = 0; i < _tables.Count; i++)
        {
            foreach (Table heir in context.Catalog.HeirsOf(_tables[i]).Where(each => dropped.Add(each.Id)))
            {
                dependents.Add($"table {NameOf(heir)} depends on table {NameOf(_tables[i])}");
                _tables.Add(heir);
            }
        }

        List<Reference> references = [];
        foreach (Table table in _tables)
        {
            FindViews(table.Id, $"table {NameOf(table)}", dropped, dependents);
            foreach (Reference reference in context.Catalog.ReferencesTo(table.Id))
            {
                if (dropped.Contains(reference.Table.Id))
                    continue;
                if (references.Exists(known => known.Key.Oid == reference.Key.Oid))
                    continue;
                references.Add(reference);
                if (reference.Key.Parent == 0)
                    dependents.Add($"{Dependents.Describe(reference, context.Evaluation)} depends on table {NameOf(table)}");
            }
        }

        // The list grows during the loop, as views on these views are found.
        for (int i = 0; i < _views.Count; i++)
            FindViews(_views[i].Id, $"view {NameOf(_views[i])}", dropped, dependents);
        if (dependents.Count > 0 && !isCascade)
            throw Dependents.StillNeeded(what, dependents);

        // A step of another DROP skips the privilege checks, and that statement has sent the notice.
        if (!context.Evaluation.SkipsPrivilegeChecks)
            Dependents.NoteCascade(context, Dependents.NamesIn(dependents));
        ConstraintAlterations constraints = new(context, new TableChange(context));
        foreach (Reference reference in references)
        {
            Table current = context.Change.GetCurrent(reference.Table.Id);
            context.Change.Replace(current, constraints.WithoutForeignKeys(current, key => key.Id == reference.Key.Id));
        }

        _tables.ForEach(DropWithRows);
        _views.ForEach(context.Change.Delete);
        _tables.Clear();
        _views.Clear();
    }

    private void FindViews(long source, string name, HashSet<long> dropped, List<string> dependents)
    {
        foreach (View view in context.Catalog.ViewsOn(source))
        {
            if (!dropped.Add(view.Id))
                continue;
            _views.Add(view);
            dependents.Add($"view {NameOf(view)} depends on {name}");
        }
    }

    private string NameOf(View view) => SearchPaths.Qualify(view.Schema, view.Name, context.Evaluation);

    private string NameOf(Table table) => SearchPaths.Qualify(table.Schema, table.Name, context.Evaluation);

    private void DropWithRows(Table table)
    {
        context.Change.Replace(table, null);
        foreach (Sequence sequence in context.Catalog.SequencesOf(table.Id))
            context.Change.Delete(sequence);
        context.Store.DroppedKeys.Add(table.Storage.TablePrefix);
    }

    private bool DropIndex(ObjectName name, Drop drop)
    {
        Table? table = Find(name, schema => context.Catalog.TryGetIndexOwner(schema, name.Name, out Table? found) ? found : null);
        if (table is null)
            return SkipMissing(drop, new SqlException(SqlState.UndefinedObject, $"index \"{name}\" does not exist"));
        TableIndex index = table.Indexes.First(index => index.Name == name.Name);
        if (index.IsConstraint || index.IsPrimary)
        {
            throw new SqlException(SqlState.DependentObjectsStillExist,
                $"cannot drop index {name} because constraint {name} on table {table.Name} requires it")
            {
                Hint = $"You can drop constraint {name} on table {table.Name} instead.",
            };
        }

        Table current = new ConstraintAlterations(context, new TableChange(context)).DropReferencingForeignKeys(
            context.Change.GetCurrent(table.Id), [index], drop.IsCascade, $"index {index.Name}", $"index {index.Name}");

        // If foreign keys still need the index, it is kept as a hidden index.
        Table without = current with { Indexes = [.. current.Indexes.Where(other => other != index)] };
        bool isNeeded = !index.IsUnique && current.ForeignKeys.Any(key => ForeignKeyLink.FindIndex(current, key.Columns) is not null
            && ForeignKeyLink.FindIndex(without, key.Columns) is null);
        if (!isNeeded)
            context.Store.DroppedKeys.Add(IndexLayout.PrefixOf(table, index));
        IndexMarks ofEntries = index.Marks & (IndexMarks.Digests | IndexMarks.BesideParent);
        TableIndex hidden = index with { Name = "(references)", Parent = 0, Marks = ofEntries };
        context.Change.Replace(
            current, isNeeded ? current with { Indexes = [.. current.Indexes.Select(other => other == index ? hidden : other)] } : without);
        return true;
    }

    private bool DropSequence(ObjectName name, Drop drop)
    {
        Sequence? sequence = Find(name, schema => context.Catalog.TryGetSequence(schema, name.Name, out Sequence? found) ? found : null);
        if (sequence is null)
            return SkipMissing(drop, new SqlException(SqlState.UndefinedTable, $"sequence \"{name}\" does not exist"));

        context.Change.Delete(sequence);
        return true;
    }

    private IEnumerable<Sequence> FreeSequencesIn(string schema) =>
        context.Catalog.SequencesIn(schema).Where(static sequence => sequence.OwnerTable == 0);

    private bool DropSchema(ObjectName name, Drop drop)
    {
        if (!context.Catalog.HasSchema(name.Name))
        {
            return SkipMissing(drop, new SqlException(SqlState.UndefinedSchema, $"schema \"{name.Name}\" does not exist"));
        }

        Sequence[] sequences = [.. FreeSequencesIn(name.Name)];
        _tables.AddRange(context.Catalog.TablesIn(name.Name));
        _views.AddRange(context.Catalog.ViewsIn(name.Name));
        DropAll($"schema {name.Name}", name.Name, drop.IsCascade);
        foreach (Sequence sequence in sequences)
            context.Change.Delete(sequence);
        foreach ((Table table, ExtendedStatistics statistics) in context.Catalog.GetStatistics())
        {
            if (statistics.Schema != name.Name)
                continue;
            if (!drop.IsCascade)
                throw Dependents.StillNeeded($"schema {name.Name}", [$"statistics object {statistics.Name} depends on schema {name.Name}"]);
            StatisticsRunner.Replace(context, table, statistics, replacement: null);
        }

        context.Change.DeleteSchema(name.Name);
        return true;
    }
}
