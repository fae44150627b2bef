using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Security;

/// <summary>
/// Checks the privileges and ownership that DDL on relations and schemas needs. CREATE on a schema is checked when it is resolved.
/// </summary>
internal sealed class DdlPrivileges(DdlContext context)
{
    private readonly EvaluationContext _evaluation = context.Evaluation;

    /// <exception cref="SqlException">42501: the user lacks a privilege or is not the owner.</exception>
    public void Check(Statement statement)
    {
        if (_evaluation.SkipsPrivilegeChecks || SecurityRunner.CanRun(statement)
            || (_evaluation.Server!.User.IsSuperuser && context.Catalog.Defined.TemporarySchemas.Count == 0))
            return;
        switch (statement)
        {
            case CreateTable create:
                foreach (SyntaxNode part in (SyntaxNode[])[.. create.Columns, .. create.Constraints, .. create.Likes])
                    CheckPart(part, create.Name);
                break;
            case CreateSchema create:
                Authorization.CheckDatabase(_evaluation, Privileges.Create);
                Authorization.CheckCanSetRole(_evaluation.Server!, _evaluation.Server!.GetRole(create.Owner ?? "current_user"));
                break;
            case CreateSequence create:
                CheckOwnedBy(create.Options);
                break;
            case AlterSequence alter:
                CheckOwner(ObjectKind.Sequence, alter.Name);
                CheckOwnedBy(alter.Options);
                break;
            case Reindex { Kind: ObjectKind.Database }:
                foreach (Table table in context.Catalog.Tables)
                    CheckOwner(ObjectKind.Table, new ObjectName(0, table.Schema, table.Name));
                break;
            case Reindex reindex:
                CheckOwner(reindex.Kind, reindex.Name!);
                break;
            case CreateIndex create:
                CheckOwner(ObjectKind.Table, create.Table);
                break;
            case Alter alter:
                CheckOwner(alter.Kind, alter.Name);
                foreach (AlterAction action in alter.Actions)
                    CheckPart(action, alter.Name);
                break;
            case Drop drop:
                foreach (ObjectName name in drop.Names)
                    CheckOwner(drop.Kind, name, isDrop: true);
                break;
            case Truncate truncate:
                CheckTruncate(truncate);
                break;
            case not CreateView when !_evaluation.Server!.User.IsSuperuser:
                throw AccessErrors.Denied("permission denied: only a superuser may run this statement");
        }
    }

    /// <summary>Finds a relation and checks USAGE on its schema. A missing relation is reported later, by the statement itself.</summary>
    private NamedObject? Find(ObjectName name)
    {
        NamedObject? found = context.Finder.Find(ObjectKind.Table, name);
        Authorization.CheckSchema(_evaluation, found?.Schema ?? "", Privileges.Usage);
        return found;
    }

    /// <summary>
    /// Checks ownership. An object of another kind that is earlier on the search path must not pass the check for the real target.
    /// </summary>
    private void CheckOwner(ObjectKind kind, ObjectName name, bool isDrop = false)
    {
        if (context.Finder.Find(kind, name) is not { } found)
            return;
        Authorization.CheckOwner(_evaluation, found, isDrop);
        if (kind == ObjectKind.Table && found.Relation?.Kind is not ('r' or 'm')
            && context.CreatePlan().SchemasOf(name).Any(schema => context.Catalog.TryGetTable(schema, name.Name, out _)))
            throw ObjectFinder.WrongKind(kind, name);
    }

    private void CheckOwnedBy(IReadOnlyList<SequenceOption> options)
    {
        foreach (SequenceOption option in options)
        {
            if (option is { Kind: SequenceOptionKind.OwnedBy, Object: { Schema: { } table } column })
                CheckOwner(ObjectKind.Table, new ObjectName(column.Position, column.Catalog, table));
        }
    }

    private NamedObject? FindTable(ObjectName name) =>
        context.CreatePlan().FindTable(name) is { } table ? Find(name with { Schema = table.Schema }) : Find(name);

    private void CheckTruncate(Truncate truncate)
    {
        List<long> tables = [.. truncate.Tables.Select(table => FindTable(table.Name)?.Relation!.Table?.Id).OfType<long>()];
        for (int i = 0; i < tables.Count; i++)
        {
            Authorization.Check(_evaluation, tables[i], Privileges.Truncate);
            if (truncate.IsCascade)
                tables.AddRange([.. context.Catalog.ReferencesTo(tables[i]).Select(static reference => reference.Table.Id).Except(tables)]);
        }
    }

    private void CheckPart(SyntaxNode part, ObjectName table)
    {
        switch (part)
        {
            case AddColumn or AddConstraint or SetColumnType:
                CheckPart((part as AddColumn)?.Column ?? (SyntaxNode?)(part as AddConstraint)?.Constraint
                    ?? ((SetColumnType)part).Type, table);
                break;
            case ColumnDefinition column:
                foreach (SyntaxNode inner in (SyntaxNode[])[column.Type, .. column.Constraints])
                    CheckPart(inner, table);
                break;
            case TypeReference reference when context.CreatePlan().Types.Find(reference) is { } type:
                Authorization.CheckType(_evaluation, type);
                break;
            case DefaultConstraint or CheckConstraint or GeneratedConstraint or SetColumnDefault { Value: not null }:
                Authorization.CheckSchemasIn(_evaluation, ExpressionText.Write((part as DefaultConstraint)?.Value
                    ?? (part as CheckConstraint)?.Condition ?? (part as GeneratedConstraint)?.Value ?? ((SetColumnDefault)part).Value!));
                break;
            case SetExpression set:
                Authorization.CheckSchemasIn(_evaluation, ExpressionText.Write(set.Value));
                break;
            case LikeTable like when FindTable(like.Name) is { } source:
                Authorization.Check(_evaluation, source, Privileges.Select);
                break;
            case ForeignKeyConstraint key when FindTable(key.ReferencedTable)?.Relation is { Table: { } parent } relation:
                foreach (int column in key.ReferencedColumns.Count > 0
                    ? relation.Columns.Where(each => key.ReferencedColumns.Contains(each.Name)).Select(static each => each.Id)
                    : parent.PrimaryKey.Columns.Select(static each => each.ColumnId))
                    Authorization.CheckColumn(context.CreatePlan(), parent.Id, column, Privileges.References);
                break;
            case SetSchema set when SchemaNames.IsTemporary(context.SchemaOf(table with { Schema = set.Schema }))
                || SchemaNames.IsTemporary(Find(table)?.Schema ?? ""):
                throw new SqlException(SqlState.FeatureNotSupported, "cannot move objects into or out of temporary schemas");
        }
    }
}
