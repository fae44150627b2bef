using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Runs ALTER TABLE on a table with a parent or children, and repeats its changes of columns and checks in the children.</summary>
internal sealed class InheritanceAlteration(DdlContext context)
{
    private readonly PartitionSteps _steps = new(context);

    public async ValueTask RunAsync(Alter alter, Table table)
    {
        Table? parent = table.Inherits == 0 ? null : context.Catalog.GetTable(table.Inherits);
        bool hasHeirs = context.Catalog.HeirsOf(table).Any();
        foreach (AlterAction action in alter.Actions)
        {
            if (parent is not null && ChangesPartOf(parent, action))
                throw new SqlException(SqlState.InvalidTableDefinition,
                    $"cannot change what \"{table.Name}\" inherits from \"{parent.Name}\"");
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

    /// <summary>Whether a table has a check of this name that its children inherit.</summary>
    public static bool Hands(Table table, string check) => table.Checks.Any(each => each.Name == check && !each.IsNoInherit);

    private static bool ChangesPartOf(Table parent, AlterAction action) => action switch
    {
        DropColumn drop => parent.FindColumn(drop.Column) >= 0,
        RenameColumn rename => parent.FindColumn(rename.Column) >= 0,
        SetColumnType set => parent.FindColumn(set.Column) >= 0,
        DropExpression drop => parent.FindColumn(drop.Column) >= 0,
        DropConstraint drop => Hands(parent, drop.Constraint),
        RenameConstraint rename => Hands(parent, rename.Constraint),
        _ => false,
    };

    private static bool NeedsHeirs(Table table, AlterAction action) => action switch
    {
        AddColumn or SetColumnType or RenameColumn or DropExpression
            or AddConstraint { Constraint: CheckConstraint { IsNoInherit: false } } => true,
        RenameConstraint rename => Hands(table, rename.Constraint),
        ValidateConstraint validate => table.Checks.Any(each => each.Name == validate.Constraint && !each.IsValidated && !each.IsNoInherit),
        _ => false,
    };

    private async ValueTask AlterAsync(Table table, IReadOnlyList<AlterAction> actions, bool isOnly)
    {
        StackGuard.Check();
        await _steps.AlterAsync(table, actions).ConfigureAwait(false);
        Table changed = (await _steps.ReadCatalogAsync().ConfigureAwait(false)).GetTable(table.Id);
        foreach (Table heir in context.Catalog.HeirsOf(table))
        {
            AlterAction[] own = isOnly ? [] : [.. actions.SelectMany(action => Translate(action, table, changed, heir)),
                .. changed.Checks.Where(check => check.Id >= table.NextPartId && !check.IsNoInherit
                    && PartitionSteps.FindCopy(changed, check, heir, SqlState.DuplicateObject) is null).Select(Add)];
            if (own.Length > 0)
                await AlterAsync(heir, own, isOnly: false).ConfigureAwait(false);

            // What is new comes from the parent, and what the parent has lost is the child's own now.
            Table now = (await _steps.ReadCatalogAsync().ConfigureAwait(false)).GetTable(heir.Id);
            HashSet<int> shared = [.. now.Columns.Where(each => changed.FindColumn(each.Name) >= 0).Select(static each => each.Id),
                .. now.Checks.Where(each => Hands(changed, each.Name)).Select(static each => each.Id)];
            Table marked = InheritanceRunner.WithInherited(now, (id, was) => shared.Contains(id) && (was || id >= heir.NextPartId));
            if (!marked.Columns.SequenceEqual(now.Columns) || !marked.Checks.SequenceEqual(now.Checks))
                await _steps.ReplaceAsync(heir.Id, _ => marked).ConfigureAwait(false);
        }

        static AlterAction Add(TableCheckConstraint check) => new AddConstraint(0,
            new CheckConstraint(0, check.Name, SqlParser.ParseExpression(check.Condition)) { IsNotValid = !check.IsValidated });
    }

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
            SetColumnType or RenameColumn or SetColumnDefault or SetColumnNullable or DropExpression
                or SetColumnSetting { Setting.Name: "statistics" or "storage" } => [action],
            RenameConstraint rename when Hands(parent, rename.Constraint) => [action],
            ValidateConstraint validate when Hands(parent, validate.Constraint) => [action],
            AddConstraint { Constraint: KeyConstraint { IsPrimary: true } key } =>
                key.Columns.Select(static AlterAction (column) => new SetColumnNullable(0, column, IsNullable: false)),
            _ => [],
        };
    }
}
