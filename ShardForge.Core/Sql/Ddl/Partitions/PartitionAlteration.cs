using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Runs ALTER TABLE on a partitioned table or a partition, and repeats its actions in the table's partitions.</summary>
internal sealed class PartitionAlteration(DdlContext context)
{
    private readonly PartitionSteps _steps = new(context);

    private CatalogImage Catalog => context.Catalog;

    public async ValueTask RunAsync(Alter alter, Table table)
    {
        Table[] partitions = [.. Catalog.PartitionsOf(table)];
        AlterAction[] actions = [.. alter.Actions.Where(action => !table.IsPartitioned || action is not SetPersistence)];
        foreach (AlterAction action in table.Parent == 0 ? [] : actions)
        {
            // DROP … CASCADE runs the same action for the parent, which takes the partition along.
            if (FindInherited(table, action) is not null && context.Evaluation.SkipsPrivilegeChecks)
                return;
            Refuse(FindInherited(table, action));
        }

        foreach (AlterAction action in table.IsPartitioned ? actions : [])
            Refuse(FindUnfit(table, action, alter.IsOnly) ?? (alter.IsOnly && partitions.Length > 0 ? FindNotAlone(table, action) : null));
        await _steps.AlterAsync(table, actions).ConfigureAwait(false);
        if (partitions.Length == 0)
        {
            await RevalidateReferencesAsync(table, actions).ConfigureAwait(false);
            return;
        }

        Dictionary<long, AlterAction[]> done = new() { [table.Id] = alter.IsOnly ? [.. actions.OfType<DropConstraint>()] : actions };
        Table changed = (await _steps.ReadCatalogAsync().ConfigureAwait(false)).GetTable(table.Id);
        foreach (Table partition in Catalog.TreeOf(table).Skip(1))
        {
            Table parent = Catalog.GetTable(partition.Parent);
            done[partition.Id] = [.. done[parent.Id].SelectMany(action => Translate(action, parent, partition, changed))];
            foreach (AlterAction action in partition.IsPartitioned ? done[partition.Id] : [])
                Refuse(FindUnfit(partition, action, isOnly: false));
            await _steps.AlterAsync(partition, done[partition.Id]).ConfigureAwait(false);
        }

        await RevalidateReferencesAsync(table, actions).ConfigureAwait(false);
        HashSet<long> known = PartitionSteps.PartsOf(table);
        if (alter.IsOnly)
            await _steps.ReplaceAsync(table.Id, each => WithIncomplete(each, known)).ConfigureAwait(false);
        else
            await _steps.HandDownAsync(table.Id, partitions, oid => !known.Contains(oid)).ConfigureAwait(false);
    }

    /// <summary>Checks the foreign keys that reference the tree, once all its partitions have the new values of some columns.</summary>
    private async ValueTask RevalidateReferencesAsync(Table altered, AlterAction[] actions)
    {
        string[] columns =
            [.. actions.Select(static each => (each as SetColumnType)?.Column ?? (each as SetExpression)?.Column).OfType<string>()];
        if (columns.Length == 0)
            return;

        // A partition can get an expression of its own, and foreign keys may reference the tables above it.
        Table root = Catalog.LineOf(altered).Last();
        CatalogImage after = await _steps.ReadCatalogAsync().ConfigureAwait(false);
        List<Table> tree = after.TreeOf(after.GetTable(root.Id));
        if (tree.TrueForAll(each => each.StorageId == Catalog.GetTable(each.Id).StorageId))
            return;
        foreach (Table target in tree.Where(static each => each.IsPartitioned))
        {
            foreach (Reference reference in after.ReferencesTo(target.Id))
            {
                (Table owner, ForeignKey key) = reference;
                if (key.IsValidated && key.ReferencedTable == target.Id && (HasConverted(target, key.ReferencedColumns)
                    || (tree.Exists(each => each.Id == owner.Id) && HasConverted(owner, key.Columns))))
                {
                    await _steps.RevalidateAsync(reference).ConfigureAwait(false);
                }
            }
        }

        bool HasConverted(Table table, IEnumerable<int> ids) =>
            PartitionSteps.NamesOf(table, ids).Intersect(columns, StringComparer.Ordinal).Any();
    }

    /// <summary>Marks the indexes that are not among <paramref name="known"/> as waiting for those of the partitions.</summary>
    private static Table WithIncomplete(Table table, HashSet<long> known) => table with
    {
        Indexes = [.. table.Indexes.Select(index =>
            index.IsHidden || known.Contains(index.Oid) ? index : index with { Marks = index.Marks | IndexMarks.Incomplete })],
    };

    private static void Refuse((string State, string Message)? error)
    {
        if (error is var (state, message))
            throw new SqlException(state, message);
    }

    private static (string, string) Invalid(string message) => (SqlState.InvalidTableDefinition, message);

    /// <summary>Returns the error for an action on something that a partition has from its parent.</summary>
    private (string, string)? FindInherited(Table table, AlterAction action)
    {
        Table parent = Catalog.GetTable(table.Parent);
        return action switch
        {
            AddColumn => (SqlState.WrongObjectType, "cannot add column to a partition"),
            DropColumn drop when Has(drop.Column) => Invalid($"cannot drop inherited column \"{drop.Column}\""),
            RenameColumn rename when Has(rename.Column) => Invalid($"cannot rename inherited column \"{rename.Column}\""),
            SetColumnType set when Has(set.Column) => Invalid($"cannot alter inherited column \"{set.Column}\""),
            DropExpression drop when Has(drop.Column) => Invalid("cannot drop generation expression from inherited column"),
            SetColumnNullable { IsNullable: true } set when Has(set.Column) && parent.Columns[parent.FindColumn(set.Column)].IsNotNull =>
                Invalid($"column \"{set.Column}\" is marked NOT NULL in parent table"),
            DropConstraint drop when HasCheck(parent, drop.Constraint) || FindParent(table, drop.Constraint) != 0 =>
                Invalid($"cannot drop inherited constraint \"{drop.Constraint}\" of relation \"{table.Name}\""),
            RenameConstraint rename when HasCheck(parent, rename.Constraint) =>
                Invalid($"cannot rename inherited constraint \"{rename.Constraint}\""),
            AlterConstraint alter when FindParent(table, alter.Constraint) != 0 =>
                (SqlState.NotInRequiredState, $"cannot alter constraint \"{alter.Constraint}\" on relation \"{table.Name}\""),
            _ => null,
        };

        bool Has(string column) => table.FindColumn(column) >= 0;
    }

    private static bool HasCheck(Table table, string name) => table.Checks.Any(check => check.Name == name);

    private static IEnumerable<(string Name, long Oid, long Parent)> KeysOf(Table table) =>
    [
        .. table.ForeignKeys.Select(static key => (key.Name, key.Oid, key.Parent)),
        .. table.Indexes.Where(static index => index.IsConstraint).Select(static index => (index.Name, index.Oid, index.Parent)),
    ];

    private static long FindParent(Table table, string constraint) => KeysOf(table).FirstOrDefault(key => key.Name == constraint).Parent;

    /// <summary>Returns the error for an action that a partitioned table does not allow.</summary>
    public static (string State, string Message)? FindUnfit(Table table, AlterAction action, bool isOnly) => action switch
    {
        DropColumn drop when IsInKey(table, drop.Column) =>
            Invalid($"cannot drop column \"{drop.Column}\" because it is part of the partition key of relation \"{table.Name}\""),
        SetColumnType set when IsInKey(table, set.Column) =>
            Invalid($"cannot alter column \"{set.Column}\" because it is part of the partition key of relation \"{table.Name}\""),
        SetOptions set when set.Options.Any(static option => option is { Name: not StorageOptions.PlacedBy, Value: not null }) =>
            (SqlState.WrongObjectType, "cannot specify storage parameters for a partitioned table"),
        SetClusterIndex => (SqlState.FeatureNotSupported, "cannot mark index clustered in partitioned table"),
        AddConstraint { Constraint: CheckConstraint { IsNoInherit: true } } =>
            Invalid($"cannot add NO INHERIT constraint to partitioned table \"{table.Name}\""),
        AddConstraint { Constraint: KeyConstraint { UsingIndex: not null } } =>
            (SqlState.FeatureNotSupported, "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables"),
        AddConstraint { Constraint: ForeignKeyConstraint key } when isOnly || key.IsNotValid => (
            isOnly ? SqlState.WrongObjectType : SqlState.FeatureNotSupported,
            $"cannot {(isOnly ? "use ONLY for" : "add NOT VALID")} foreign key on partitioned table \"{table.Name}\""),
        _ => null,
    };

    private static bool IsInKey(Table table, string column) =>
        table.FindColumn(column) is >= 0 and int ordinal && table.GetPartitionKey().DependsOn(table.Columns[ordinal]);

    /// <summary>Returns the error for an action with ONLY that would leave the partitions different from their parent.</summary>
    private (string, string)? FindNotAlone(Table table, AlterAction action) => action switch
    {
        AddColumn or DropColumn or SetColumnType or RenameColumn or DropExpression or SetColumnNullable { IsNullable: true }
            or AddConstraint { Constraint: CheckConstraint } => true,
        DropConstraint drop => HasCheck(table, drop.Constraint),
        RenameConstraint rename => HasCheck(table, rename.Constraint),
        ValidateConstraint validate => table.Checks.Any(check => check.Name == validate.Constraint && !check.IsValidated),
        SetColumnNullable set => IsNullableBelow(table, set.Column),
        AddConstraint { Constraint: KeyConstraint { IsPrimary: true } key } => key.Columns.Any(name => IsNullableBelow(table, name)),
        _ => false,
    } ? Invalid($"the change of table \"{table.Name}\" must be applied to its partitions too") : null;

    private bool IsNullableBelow(Table table, string name) =>
        Catalog.PartitionsOf(table).Any(each => each.Columns.Any(column => column.Name == name && !column.IsNotNull));

    /// <summary>Returns what a partition has to do for an action of its parent. New constraints are handed down afterwards.</summary>
    private static IEnumerable<AlterAction> Translate(AlterAction action, Table parent, Table partition, Table changed) => action switch
    {
        AddColumn add => add.IfNotExists && partition.FindColumn(add.Column.Name) >= 0 ? []
            : [add with { Column = WithoutOwnParts(add.Column, changed) }],
        DropColumn drop => partition.FindColumn(drop.Column) >= 0 ? [drop] : [],
        SetColumnType or RenameColumn or SetColumnDefault or SetColumnNullable or SetExpression or DropExpression
            or SetColumnSetting { Setting.Name: not "compression" } => [action],
        DropConstraint drop => NamesIn(parent, partition, drop.Constraint).Select(name => drop with { Constraint = name, IfExists = true }),
        AlterConstraint alter => NamesIn(parent, partition, alter.Constraint).Select(name => alter with { Constraint = name }),
        RenameConstraint rename when HasCheck(parent, rename.Constraint) => [action],
        SetTriggerMode { IsAll: true } when parent.ForeignKeys.Count > 0 => [action],
        SetTriggerMode set => (parent.Catalog!.FindRules(parent.Id)?.Triggers ?? [])
            .Where(each => each.IsForEachRow && (set.Name ?? each.Name) == each.Name)
                .Select(each => set with { Name = each.Name, IsAll = false }),
        ValidateConstraint validate when HasCheck(parent, validate.Constraint) => [action],
        _ => [],
    };

    private static IEnumerable<string> NamesIn(Table parent, Table partition, string constraint) => HasCheck(parent, constraint)
        ? [constraint]
        : KeysOf(parent).Where(key => key.Name == constraint)
            .SelectMany(key => KeysOf(partition).Where(copy => copy.Parent == key.Oid)).Select(static copy => copy.Name);

    /// <summary>Leaves out the keys and checks of a new column, and makes a serial column draw from the parent's sequence.</summary>
    public static ColumnDefinition WithoutOwnParts(ColumnDefinition written, Table changed)
    {
        Column column = changed.Columns[changed.FindColumn(written.Name)];
        if (column.Identity != IdentityKind.None)
            throw new SqlException(SqlState.InvalidTableDefinition,
                "cannot recursively add identity column to table that has child tables");
        List<Constraint> kept =
            [.. written.Constraints.Where(static each => each is NullConstraint or DefaultConstraint or GeneratedConstraint)];
        if (column.SequenceId is not { } id || kept.Exists(static each => each is DefaultConstraint))
            return written with { Constraints = kept };
        Sequence sequence = changed.Catalog!.GetSequence(id);
        string name =
            ExpressionText.Write(new StringLiteral(0, $"{Identifiers.Quote(sequence.Schema)}.{Identifiers.Quote(sequence.Name)}"));
        return written with
        {
            Type = written.Type with { Name = new ObjectName(0, SystemRelation.PgCatalog, column.Type.Name) },
            Constraints =
                [new NullConstraint(0, Name: null, IsNullable: false),
                    new DefaultConstraint(0, Name: null, StoredSpelling.Read($"nextval({name})"))],
        };
    }
}
