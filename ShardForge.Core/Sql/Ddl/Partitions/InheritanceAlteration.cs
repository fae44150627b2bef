using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Runs ALTER TABLE on a table with a parent or children, and repeats its changes of columns and checks in the children.</summary>
internal sealed class InheritanceAlteration(DdlContext context)
{
    private readonly PartitionSteps _steps = new(context);

    // A table with several parents is reached through each of them, but takes every action once.
    private readonly HashSet<(long Table, AlterAction Action)> _done = [];

    public async ValueTask RunAsync(Alter alter, Table table)
    {
        List<Table> family = context.Catalog.FamilyOf(table);
        bool hasHeirs = family.Count > 1;
        long[] outside = [.. family.SelectMany(static each => each.Inherits).Except(family.Select(static each => each.Id))];
        foreach (AlterAction action in alter.Actions)
        {
            if ((action is DropColumn or DropConstraint ? table.Inherits : outside).Select(context.Catalog.GetTable)
                .FirstOrDefault(each => ChangesPartOf(each, action)) is { } parent)
            {
                throw new SqlException(SqlState.InvalidTableDefinition, $"cannot change what is inherited from \"{parent.Name}\"");
            }

            if (hasHeirs && alter.IsOnly && NeedsHeirs(table, action))
            {
                throw new SqlException(
                    SqlState.InvalidTableDefinition, $"the change of table \"{table.Name}\" must be applied to its child tables too");
            }
        }

        // Later actions would have to be translated for definitions that exist only in the middle of the statement.
        if (hasHeirs && alter.Actions.Any(static each => each is DropColumn or DropConstraint)
            && alter.Actions.Any(static each => each is AddColumn or AddConstraint { Constraint: CheckConstraint }))
        {
            throw SqlException.NotSupported("Adding and dropping in one ALTER TABLE of a table with children", alter.Position);
        }

        await AlterAsync(table, alter.Actions, alter.IsOnly).ConfigureAwait(false);
    }

    private static bool ChangesPartOf(Table parent, AlterAction action) => action switch
    {
        DropColumn drop => parent.FindColumn(drop.Column) >= 0,
        RenameColumn rename => parent.FindColumn(rename.Column) >= 0,
        SetColumnType set => parent.FindColumn(set.Column) >= 0,
        DropExpression drop => parent.FindColumn(drop.Column) >= 0,
        DropConstraint drop => parent.Hands(drop.Constraint),
        RenameConstraint rename => parent.Hands(rename.Constraint),
        _ => false,
    };

    private static bool NeedsHeirs(Table table, AlterAction action) => action switch
    {
        AddColumn or SetColumnType or RenameColumn or DropExpression
            or AddConstraint { Constraint: CheckConstraint { IsNoInherit: false } } => true,
        RenameConstraint rename => table.Hands(rename.Constraint),
        ValidateConstraint validate => table.Checks.Any(each => each.Name == validate.Constraint && !each.IsValidated && !each.IsNoInherit),
        _ => false,
    };

    private async ValueTask AlterAsync(Table table, IReadOnlyList<AlterAction> actions, bool isOnly)
    {
        StackGuard.Check();
        await _steps.AlterAsync(table, actions).ConfigureAwait(false);
        Table changed = (await _steps.ReadCatalogAsync().ConfigureAwait(false)).GetTable(table.Id);
        foreach (long id in context.Catalog.HeirsOf(table).Select(static each => each.Id))
        {
            // A child keeps what another parent still hands down.
            CatalogImage catalog = await _steps.ReadCatalogAsync().ConfigureAwait(false);
            Table heir = catalog.GetTable(id);
            AlterAction[] own = isOnly ? [] : [.. actions.Where(action => action is DropColumn or DropConstraint
                    ? !heir.Inherits.Any(parent => ChangesPartOf(catalog.GetTable(parent), action))
                    : _done.Add((id, action))).SelectMany(action => Translate(action, table, changed, heir)),
                .. changed.Checks.Where(check => check.Id >= table.NextPartId && !check.IsNoInherit
                    && PartitionSteps.FindCopy(changed, check, heir, SqlState.DuplicateObject) is null).Select(Add)];
            if (own.Length > 0)
                await AlterAsync(heir, own, isOnly: false).ConfigureAwait(false);

            // After DROP with ONLY, the part is the child's own, whatever its other parents have.
            catalog = await _steps.ReadCatalogAsync().ConfigureAwait(false);
            Table now = catalog.GetTable(id);
            Table marked = InheritanceRunner.WithInherited(isOnly ? actions.Aggregate(now, Adopt) : now, catalog, heir.NextPartId);
            if (!marked.Columns.SequenceEqual(now.Columns) || !marked.Checks.SequenceEqual(now.Checks))
                await _steps.ReplaceAsync(heir.Id, _ => marked).ConfigureAwait(false);
        }

        static AlterAction Add(TableCheckConstraint check) => new AddConstraint(0,
            new CheckConstraint(0, check.Name, StoredSpelling.Read(check.Condition)) { IsNotValid = !check.IsValidated });
    }

    private static Table Adopt(Table heir, AlterAction drop) => heir with
    {
        Columns = [.. heir.Columns.Select(each => each.Name == (drop as DropColumn)?.Column ? each with { IsInherited = false } : each)],
        Checks = [.. heir.Checks.Select(
            each => each.Name == (drop as DropConstraint)?.Constraint ? each with { IsInherited = false } : each)],
    };

    /// <summary>Returns what a child has to do for an action of its parent, apart from adding checks.</summary>
    private static IEnumerable<AlterAction> Translate(AlterAction action, Table parent, Table changed, Table heir)
    {
        if (action is AddColumn { Column.Name: var name } && parent.FindColumn(name) < 0 && heir.FindColumn(name) is >= 0 and int ordinal)
        {
            Column added = changed.Columns[changed.FindColumn(name)];
            InheritanceRunner.RequireSameType(added, heir.Columns[ordinal]);
            if ((added.Generated ?? heir.Columns[ordinal].Generated) is not null)
                throw SqlException.NotSupported("Merging a generated column with that of a child table");
        }

        return action switch
        {
            AddColumn add when heir.FindColumn(add.Column.Name) < 0 =>
                [add with { Column = PartitionAlteration.WithoutOwnParts(add.Column, changed) }],
            DropColumn drop when heir.Columns.Any(each => each.Name == drop.Column && each.IsInherited) => [action],
            DropConstraint drop when heir.Checks.Any(each => each.Name == drop.Constraint && each.IsInherited) => [action],
            SetColumnType or RenameColumn or SetColumnDefault or SetColumnNullable or SetExpression or DropExpression
                or SetColumnSetting { Setting.Name: "statistics" or "storage" } => [action],
            RenameConstraint rename when parent.Hands(rename.Constraint) => [action],
            ValidateConstraint validate when parent.Hands(validate.Constraint) => [action],
            AddConstraint { Constraint: KeyConstraint { IsPrimary: true } key } =>
                key.Columns.Select(static AlterAction (column) => new SetColumnNullable(0, column, IsNullable: false)),
            _ => [],
        };
    }
}
