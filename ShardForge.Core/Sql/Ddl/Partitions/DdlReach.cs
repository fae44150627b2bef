using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Decides whether DDL on a table reaches its partitions or children, and so has to lock them.</summary>
/// <remarks>
/// It must lock no more of them than PostgreSQL does. A parallel <c>pg_restore</c> runs two statements at once whenever PostgreSQL's locks
/// allow that, so one more lock can be a deadlock.
/// </remarks>
internal static class DdlReach
{
    public static bool Reaches(Statement statement, Table table, CatalogImage catalog) => statement switch
    {
        Grant or Comment or CreateStatistics or CreateTable or CreateIndex { IsOnly: true } or Alter { Kind: ObjectKind.Index } => false,
        CreateTrigger create when create.Type.HasFlag(TriggerType.Row) => true,
        RowRuleStatement rule => catalog.FindRules(table.Id)?.Find(rule.Kind, rule.Name) is Trigger { IsForEachRow: true },
        Alter alter => alter.Actions.Any(action => Reaches(action, table, alter.IsOnly)),
        _ => true,
    };

    private static bool Reaches(AlterAction action, Table table, bool isOnly) => action switch
    {
        AttachPartition or DetachPartition or SetParent or RenameTo or SetSchema or SetOwner or SetOptions or SetColumnOption
            or SetClusterIndex or SetReplicaIdentity or SetRowSecurity or SetRuleMode or SetPersistence or AddIdentity or SetIdentity
            or DropIdentity or SetIndexReady => false,

        // With ONLY, what the children have inherited becomes their own, and the partitions are checked for NOT NULL.
        DropColumn => true,
        DropConstraint drop => table.IsPartitioned || table.Hands(drop.Constraint),
        SetColumnNullable { IsNullable: false } set => !isOnly || (table.IsPartitioned && IsNullable(table, set.Column)),
        AddConstraint { Constraint: KeyConstraint { IsPrimary: true } key } =>
            !isOnly || (table.IsPartitioned && key.Columns.Any(name => IsNullable(table, name))),
        AddConstraint { Constraint: CheckConstraint check } => !isOnly && !check.IsNoInherit,
        AddConstraint or AlterConstraint or SetTriggerMode => !isOnly && table.IsPartitioned,
        ValidateConstraint validate => !isOnly && table.Hands(validate.Constraint),
        RenameConstraint rename => !isOnly && table.Hands(rename.Constraint),
        _ => !isOnly,
    };

    private static bool IsNullable(Table table, string name) => table.Columns.Any(column => column.Name == name && !column.IsNotNull);
}
