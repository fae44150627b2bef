using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Events;

/// <summary>Computes the rows of <c>pg_event_trigger_ddl_commands()</c>, with the commands that PostgreSQL derives from one.</summary>
internal sealed class CommandReport(DdlOutcome outcome, string tag)
{
    private const string CreatesSequence = "CREATE SEQUENCE", AltersSequence = "ALTER SEQUENCE";

    private readonly CatalogImage _catalog = outcome.After.Catalog;

    private RelationEntry[] NewSequences =>
        [.. outcome.Created.Where(static each => each.Kind == ObjectKind.Sequence).Select(static each => each.Relation!)];

    public IReadOnlyList<SqlValue[]> Read() => outcome.Statement switch
    {
        Drop or DropAbsent or DropOwned or DropRowRule or DropStatistics => [],
        Grant grant => [OfPrivileges(grant.Kind!.Value, suffix: "")],
        AlterDefaultPrivileges alter =>
            [OfPrivileges(alter.Grant.Kind is ObjectKind.Routine ? ObjectKind.Function : alter.Grant.Kind!.Value, suffix: "S")],
        CreateTable create => outcome.Created.FirstOrDefault(static each => each.Kind == ObjectKind.Table) is { } created
            ? OfTable(create, created.Relation!) : [],
        CreateIndex create => [.. Get(ObjectKind.Table, create.Table).Relation!.Indexes
            .Where(index => !outcome.Before.Catalog.Objects.TryGetRelation(index.Oid, out _)).Select(index => Row(tag, index))],
        CreateStatistics create when Get(ObjectKind.Table, create.Table).Relation!.Table! is var table => [.. table.Statistics
            .ExceptBy(outcome.Before.Catalog.GetTable(table.Id).Statistics.Select(static each => each.Id), static each => each.Id)
            .Select(each => Row(tag, ObjectAddress.Of(each)))],
        CreateSchema { Elements: [] } create
            when (create.Name ?? outcome.Before.Evaluation.Server!.GetRole(create.Owner!).Name) is var name =>
            outcome.Before.Catalog.HasSchema(name) ? [] : [Row(Get(ObjectKind.Schema, new ObjectName(0, null, name)))],

        // PostgreSQL replaces a view in two steps.
        CreateView create when !outcome.Created.Any()
            && Row(outcome.After.Finder.Find(ObjectKind.View, InNewSchema(create.Name)) ?? Get(ObjectKind.View, create.Name)) is var row =>
            [row, row],
        CreateRoutine create when !outcome.Created.Any() => [Row(Get(ObjectKind.Routine, InNewSchema(create.Name) with
        {
            Parameters = [.. create.Parameters.Where(static each => each.Mode != ParameterMode.Table)],
        }))],
        CreateExtension create =>
            [.. outcome.Created.Where(each => each.Kind == ObjectKind.Extension && each.Name == create.Name).Select(Row)],
        CreateView or CreateRoutine or CreateTableAs or CreateSequence or CreateEnum or CreateComposite or CreateRange or CreateDomain
            or CreateCollation or CreateTextSearch => [.. outcome.Created.Take(1).Select(Row)],
        AlterSequence alter => outcome.After.Finder.Find(ObjectKind.Sequence, alter.Name) is { } sequence ? [Row(sequence)] : [],
        AddEnumLabel add => [Row(Get(ObjectKind.Type, add.Type))],
        RenameEnumLabel rename => [Row(Get(ObjectKind.Type, rename.Type))],
        RefreshView refresh => [Row(Get(ObjectKind.MaterializedView, refresh.Name))],
        RowRuleStatement rule =>
            [OfPart(rule.Kind, Get(ObjectKind.Table, rule.Table), (rule as RenameRowRule)?.NewName ?? rule.Name)],
        Comment { Column: { } part } comment =>
            [OfPart(comment.Kind, Get(comment.Kind == ObjectKind.Domain ? comment.Kind : ObjectKind.Table, comment.Name), part)],
        Comment comment => [Row(Get(comment.Kind, comment.Name))],
        Alter alter => outcome.Before.Finder.Find(alter.Kind, alter.Name) is { } target ? OfAlter(alter, Follow(target)) : [],
        _ => throw Unsupported(),
    };

    private SqlException Unsupported() => SqlException.NotSupported($"pg_event_trigger_ddl_commands() after this form of {tag}");

    private NamedObject Get(ObjectKind kind, ObjectName name) => outcome.After.Finder.Get(kind, name);

    private ObjectName InNewSchema(ObjectName name) => name with
    {
        Schema = name.Schema ?? (TemporaryNames.FindName(outcome.Statement) is null ? outcome.Before.Evaluation.CurrentSchema : "pg_temp"),
    };

    /// <summary>Returns an object as it is now, perhaps with another name.</summary>
    private NamedObject Follow(NamedObject old) => old.Kind == ObjectKind.Schema
        ? NamedObject.Of(_catalog.Objects.Schemas.First(schema => schema.Oid == old.Oid))
        : old.Relation is not null && _catalog.Objects.TryGetRelation(old.Oid, out RelationEntry? relation) ? NamedObject.Of(relation)
        : NamedObject.Find(_catalog, old.Oid) ?? old;

    private SqlValue[][] OfTable(CreateTable create, RelationEntry relation)
    {
        Table table = relation.Table!;
        bool copies = create.Likes.Any(static like => like.Including.Count > 0);
        if (copies && (create.Columns.Count + create.Constraints.Count > 0 || table.Statistics.Count > 0
            || relation.Indexes.Prepend(relation).Any(each => !_catalog.Defined.CommentsOn(each.Oid).IsEmpty)))
        {
            throw Unsupported();
        }

        bool copiesExpressions = copies && (table.Checks.Count > 0 || relation.Columns.Any(static each => each.Expression is not null));
        return
        [
            .. Rows(CreatesSequence, NewSequences), Row(tag, relation), .. Rows("ALTER TABLE", copiesExpressions ? [relation] : []),
            .. Rows("CREATE INDEX", relation.Indexes.Where(static each => each.Index!.Parent == 0)
                .OrderBy(static each => !each.Index!.IsDeclaredPrimary)),
            .. Rows("ALTER TABLE", table.ForeignKeys.Any(static key => key.Parent == 0) ? [relation] : []),
            .. Rows(AltersSequence, NewSequences),
        ];
    }

    private SqlValue[][] OfAlter(Alter alter, NamedObject target)
    {
        if (alter.Actions is [RenameColumn column])
            return [OfPart(ObjectKind.Column, target, column.NewName)];
        if (alter.Actions is [RenameConstraint constraint])
            return [OfPart(target.Kind == ObjectKind.Domain ? target.Kind : ObjectKind.Constraint, target, constraint.NewName)];
        if (target.Kind == ObjectKind.Type && alter.Actions[0] is AddColumn or DropColumn or SetColumnType)
            return [Row(tag, RelationOf(target))];
        if (target is not { Kind: ObjectKind.Table, Relation: { } table })
            return [Row(target)];
        RelationEntry[] created = NewSequences, altered = [.. alter.Actions.Select(static action => action switch
            {
                SetIdentity { Options.Count: > 0 } set => set.Column,
                SetColumnType set => set.Column,
                AddIdentity add => add.Column,
                _ => null,
            }).Join(table.Columns.Where(static each => each.Column?.Identity != IdentityKind.None), static name => name,
                static each => each.Name, static (_, each) => each.Sequence!, StringComparer.Ordinal)];
        return created.Length + altered.Length > 0 && alter.Actions.Count > 1 ? throw Unsupported() :
        [
            .. Rows(CreatesSequence, created), .. Rows(AltersSequence, altered), Row(target),
            .. Rows(AltersSequence, altered.Length == 0 ? created : []),
        ];
    }

    private RelationEntry RelationOf(NamedObject item) => item.Relation ?? _catalog.Objects.GetRelation(Oids.IdOf(item.Oid));

    private SqlValue[] OfPart(ObjectKind kind, NamedObject whole, string name) => Row(tag, kind switch
    {
        ObjectKind.Column => ObjectAddress.Of(RelationOf(whole).GetColumn(name)),
        ObjectKind.Constraint => ObjectAddress.Of(RelationOf(whole).Constraints.First(each => each.Name == name)),
        ObjectKind.Domain =>
            ObjectAddress.Of(((UserType)whole.Definition!).Checks.First(each => each.Name == name), _catalog.Types.Get(whole.Oid)),
        ObjectKind.Rule when name == RewriteRuleBuilder.OfView => ObjectAddress.OfRule(whole.Oid, name, whole.Relation!),
        _ => ObjectAddress.Of(_catalog.FindRules(Oids.IdOf(whole.Oid))!.Find(kind, name)!, whole.Relation!) with { Schema = null },
    });

    private SqlValue[] OfPrivileges(ObjectKind kind, string suffix) =>
    [
        SqlValue.Null, SqlValue.Null, SqlValue.Null, Text(tag), Text(kind.ToString().ToUpperInvariant() + suffix), SqlValue.Null,
        SqlValue.Null, Flag(false), Text(""),
    ];

    private static IEnumerable<SqlValue[]> Rows(string command, IEnumerable<RelationEntry> relations) =>
        relations.Select(relation => Row(command, relation));

    private SqlValue[] Row(NamedObject item) => Row(tag, ObjectAddress.Of(item, _catalog));

    private static SqlValue[] Row(string command, RelationEntry relation) => Row(command, ObjectAddress.Of(relation));

    private static SqlValue[] Row(string command, ObjectAddress address) =>
    [
        Number(address.ClassOid), Number(address.Oid), Number(address.SubId), Text(command), Text(address.Type), Text(address.Schema),
        Text(address.Identity), Flag(false), Text(""),
    ];
}
