using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>
/// Runs DDL on a tree of partitions as a series of ordinary changes of one table each, all in the statement's transaction. Every step
/// starts
/// from the catalog that the step before has left. Its main job is to give a partition the checks, indexes and foreign keys of its parent.
/// </summary>
internal sealed class PartitionSteps(DdlContext context)
{
    /// <summary>Whether an index that is not valid yet may be attached, in place of a new one.</summary>
    public bool AdoptsIncomplete { get; init; }

    public static ObjectName NameOf(Table table) => new(0, table.Schema, table.Name);

    public static string[] NamesOf(Table table, IEnumerable<int> ids) => [.. ids.Select(id => table.Columns[table.IndexOfColumn(id)].Name)];

    public ValueTask<DdlContext> BeginAsync() => context.ReloadAsync(context.Evaluation.SkipsPrivilegeChecks);

    public async ValueTask<CatalogImage> ReadCatalogAsync() => (await BeginAsync().ConfigureAwait(false)).Catalog;

    public async ValueTask RunAsync(Statement step) =>
        await new DdlRunner(await BeginAsync().ConfigureAwait(false)).RunAsync(step).ConfigureAwait(false);

    public ValueTask AlterAsync(Table table, IReadOnlyList<AlterAction> actions) =>
        actions.Count == 0 ? default : RunAsync(new Alter(0, ObjectKind.Table, NameOf(table), IfExists: false, actions) { IsStep = true });

    /// <summary>Changes a table's definition in a way that needs no work on its rows.</summary>
    public ValueTask ReplaceAsync(long id, Func<Table, Table> change) =>
        ChangeAsync(id, (step, table) => new(new TableChange(step).Replace(table, change(table))));

    private async ValueTask ChangeAsync(long id, Func<DdlContext, Table, ValueTask<Table>> change)
    {
        context.Cancellation.ThrowIfCancellationRequested();
        DdlContext step = await BeginAsync().ConfigureAwait(false);
        await change(step, step.Catalog.GetTable(id)).ConfigureAwait(false);
        step.Change.Finish();
        await step.CompleteAsync().ConfigureAwait(false);
    }

    /// <summary>Gives a table that was attached, and its partitions, the row triggers of its parent, or removes them again.</summary>
    public ValueTask CopyTriggersAsync(long id) => ChangeAsync(id, static (step, table) =>
    {
        new TriggerCopies(step).Update(step.Catalog.TreeOf(table));
        return new(table);
    });

    public ValueTask RevalidateAsync(Reference reference) =>
        ChangeAsync(reference.Table.Id, (step, table) => new TableChange(step).RevalidateAsync(table, reference.Key));

    /// <summary>Locks a table and all its partitions.</summary>
    public async ValueTask LockTreeAsync(Table table, TableLockMode mode)
    {
        foreach (Table each in context.Catalog.TreeOf(table))
            await context.Locks.TakeAsync(each.Id, mode).ConfigureAwait(false);
    }

    /// <summary>
    /// Hands the parts of <paramref name="parent"/> that <paramref name="isWanted"/> accepts by their oids down to some of its partitions,
    /// and from those to their own.
    /// </summary>
    public async ValueTask HandDownAsync(long parent, IEnumerable<Table> partitions, Func<long, bool> isWanted)
    {
        Queue<(long Parent, long Child, Func<long, bool> IsWanted)> open = new(partitions.Select(each => (parent, each.Id, isWanted)));
        while (open.TryDequeue(out (long Parent, long Child, Func<long, bool> IsWanted) next))
        {
            CatalogImage before = await ReadCatalogAsync().ConfigureAwait(false);
            (Table source, Table old) = (before.GetTable(next.Parent), before.GetTable(next.Child));
            foreach (TableCheckConstraint check in source.Checks.Where(check => next.IsWanted(check.Oid)))
                await ChangeAsync(old.Id, (step, table) => AddAsync(step, source, check, table)).ConfigureAwait(false);
            foreach (TableIndex index in source.Indexes.Where(index => !index.IsHidden && next.IsWanted(index.Oid)))
                await ChangeAsync(old.Id, (step, table) => AddAsync(step, source, index, table)).ConfigureAwait(false);
            foreach (ForeignKey key in source.ForeignKeys.Where(key => next.IsWanted(key.Oid)))
                await ChangeAsync(old.Id, (step, table) => AddAsync(step, source, key, table)).ConfigureAwait(false);

            HashSet<long> known = PartsOf(old);
            foreach (Table below in before.PartitionsOf(old))
                open.Enqueue((old.Id, below.Id, oid => !known.Contains(oid)));
        }
    }

    public static HashSet<long> PartsOf(Table table) =>
    [
        .. table.Checks.Select(static check => check.Oid), .. table.Indexes.Select(static index => index.Oid),
        .. table.ForeignKeys.Select(static key => key.Oid),
    ];

    // ---- checks, which correspond by name

    /// <summary>Returns a partition's copy of a check, or null.</summary>
    /// <exception cref="SqlException">A check of that name has another condition, or is not valid.</exception>
    public static TableCheckConstraint? FindCopy(Table parent, TableCheckConstraint check, Table table, string state)
    {
        TableCheckConstraint? own = table.Checks.FirstOrDefault(each => each.Name == check.Name);
        if (own is not null && Normalize(table, own.Condition) != Normalize(parent, check.Condition))
            throw new SqlException(state, $"child table \"{table.Name}\" has different definition for check constraint \"{check.Name}\"");
        if (own is { IsNoInherit: true })
            throw InheritanceRunner.Conflict(check.Name, table.Name);
        return own is { IsValidated: false } && check.IsValidated ? throw new SqlException(SqlState.InvalidObjectDefinition,
            $"constraint \"{check.Name}\" conflicts with NOT VALID constraint on child table \"{table.Name}\"") : own;
    }

    /// <summary>Prints an expression with all its casts, so that its spelling does not matter.</summary>
    public static string? Normalize(Table table, string? text) => text is null ? null
        : StoredExpression.WriteOfIndex(table, WithoutIdleSeal(table, text), isPretty: false, EvaluationContext.Default);

    // A seal stays when the object that it hides is dropped.
    private static string WithoutIdleSeal(Table table, string text)
    {
        return !Seal.Read(text).IsNone && table.Catalog is not null && Resolve(Seal.Remove(text)) is { Fault: null } open
            && open.References.SequenceEqual(Resolve(text).References) ? open.Text : text;

        Definition Resolve(string each) => new StoredDefinitions(table.Catalog, EvaluationContext.Default)
            .Resolve(new DefinitionSite(default, table.Name, each, DefinitionSite.BinderOf(each, table.Columns, table: table)));
    }

    private static ValueTask<Table> AddAsync(DdlContext step, Table parent, TableCheckConstraint check, Table table) =>
        FindCopy(parent, check, table, SqlState.DuplicateObject) is not null ? new(table)
        : new ConstraintAlterations(step, new TableChange(step)).AddAsync(
            table, new CheckConstraint(0, check.Name, StoredSpelling.Read(check.Condition)) { IsNotValid = !check.IsValidated });

    // ---- indexes

    private static TableIndex Translate(Table parent, TableIndex index, Table table) => index with
    {
        Columns = [.. index.Columns.Select(part =>
            part.Expression is null ? part with { ColumnId = ((int[])[part.ColumnId]).IdsIn(parent, table)[0] } : part)],
        Included = index.Included.IdsIn(parent, table),
    };

    /// <summary>Whether an index of a partition can be attached to one of its parent.</summary>
    public static bool Matches(Table parent, TableIndex index, Table table, TableIndex own)
    {
        TableIndex wanted = Translate(parent, index, table).WithExpressions(text => Normalize(parent, text)!);
        own = own.WithExpressions(text => Normalize(table, text)!);
        return own is { IsHidden: false, IsExclusion: false } && own.Columns.SequenceEqual(wanted.Columns)
            && own.Included.SequenceEqual(wanted.Included)
            && (own.Condition, own.IsUnique, own.Timing, own.IsNullsNotDistinct, own.MethodName)
                == (wanted.Condition, wanted.IsUnique, wanted.Timing, wanted.IsNullsNotDistinct, wanted.MethodName)
            && (own.IsConstraint || !wanted.IsConstraint) && (own.IsDeclaredPrimary || !wanted.IsDeclaredPrimary);
    }

    public static Table With(Table table, TableIndex old, TableIndex index) =>
        table with { Indexes = [.. table.Indexes.Select(each => each.Id == old.Id ? index : each)] };

    private async ValueTask<Table> AddAsync(DdlContext step, Table parent, TableIndex index, Table table)
    {
        TableChange change = new(step);
        TableIndex? own = table.Indexes.FirstOrDefault(
            each => each.Parent == 0 && (AdoptsIncomplete || !each.Marks.HasFlag(IndexMarks.Incomplete))
                && Matches(parent, index, table, each));
        if (own is null && index.IsDeclaredPrimary)
        {
            KeyConstraint key = new(0, Name: null, IsPrimary: true, NamesOf(parent, index.Columns.Select(static part => part.ColumnId)))
            {
                Include = NamesOf(parent, index.Included),
                IsDeferrable = index.IsDeferrable,
                IsInitiallyDeferred = index.Timing == ConstraintTiming.Deferred,
                Options = ToItems(index.Options),
            };
            table = await new ConstraintAlterations(step, change).AddAsync(table, key).ConfigureAwait(false);
            own = table.Indexes.First(static each => each.IsDeclaredPrimary);
        }

        if (own is not null)
            return change.Replace(table, With(table, own, own with { Parent = index.Oid }));
        own = StorageOptions.Place(table, Translate(parent, index, table) with
        {
            Id = table.NextPartId,
            Name = step.ChooseName(
                table.Schema, [table.Name, .. index.ColumnNamesIn(parent), index.IsConstraint ? "key" : "idx"],
                    ForeignKeyBuilder.NamesOf(table)),
            Oid = 0,
            StorageId = 0,
            Marks = index.Marks & (IndexMarks.Digests | IndexMarks.Corrected),
            Parent = index.Oid,
        });
        return await change.RebuildAsync(table, table with { Indexes = [.. table.Indexes, own], NextPartId = own.Id + 1 })
            .ConfigureAwait(false);
    }

    public static OptionItem[] ToItems(IEnumerable<string> options) =>
        [.. options.Select(static option => option.Split('=', 2)).Select(static parts => new OptionItem(0, parts[0], parts[1]))];

    // ---- foreign keys

    private static async ValueTask<Table> AddAsync(DdlContext step, Table parent, ForeignKey key, Table table)
    {
        TableChange change = new(step);
        ForeignKey? own = table.ForeignKeys.FirstOrDefault(each => each is { Parent: 0, IsValidated: true }
            && each.Columns.SequenceEqual(key.Columns.IdsIn(parent, table)) && each.ReferencedColumns.SequenceEqual(key.ReferencedColumns)
            && each.OnDeleteColumns.SequenceEqual(key.OnDeleteColumns.IdsIn(parent, table))
            && (each.ReferencedTable, each.IsMatchFull, each.OnUpdate, each.OnDelete, each.Timing)
                == (key.ReferencedTable, key.IsMatchFull, key.OnUpdate, key.OnDelete, key.Timing));
        if (own is null)
        {
            Table target = step.Catalog.GetTable(key.ReferencedTable);
            string? name = ForeignKeyBuilder.NamesOf(table).Contains(key.Name, StringComparer.Ordinal) ? null : key.Name;
            table = await new ConstraintAlterations(step, change).AddAsync(table,
                new ForeignKeyConstraint(0, name, NamesOf(parent, key.Columns), NameOf(target), NamesOf(target, key.ReferencedColumns))
                {
                    IsMatchFull = key.IsMatchFull,
                    OnUpdate = key.OnUpdate,
                    OnDelete = key.OnDelete,
                    OnDeleteColumns = NamesOf(parent, key.OnDeleteColumns),
                    IsDeferrable = key.Timing != ConstraintTiming.Immediate,
                    IsInitiallyDeferred = key.Timing == ConstraintTiming.Deferred,
                }).ConfigureAwait(false);
            (table, own) = (step.Change.GetCurrent(table.Id), table.ForeignKeys[^1]);
        }

        return change.Replace(
            table, table with
            {
                ForeignKeys =
                [.. table.ForeignKeys.Select(each => each.Id == own.Id ? each with { Parent = key.Oid } : each)]
            });
    }
}
