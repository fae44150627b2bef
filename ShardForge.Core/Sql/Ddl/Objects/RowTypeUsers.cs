using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Refuses the changes of a relation that the columns and expressions which use its row type could not follow.</summary>
/// <remarks>Such an expression may list the fields by position, as in <c>row(1, 2)::t</c>, so none may go or change its type.</remarks>
internal sealed class RowTypeUsers(DdlContext context, long relation)
{
    public void Check(AlterAction action)
    {
        Table table = context.Catalog.GetTable(relation);
        if (action is not SetColumnType && (action is not DropColumn drop || table.FindColumn(drop.Column) < 0))
            return;
        RequireNoColumn();
        if (TextUsers.Reaching(context.Catalog, relation, table.Name).Select(id => NamedObject.Find(context.Catalog, Oids.Of(id)))
            .FirstOrDefault(each => each is { Kind: ObjectKind.Table or ObjectKind.MaterializedView or ObjectKind.Domain }
                && context.Definitions.SitesOf(Oids.IdOf(each.Oid)).Values.Any(UsesRowType)) is { } user)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                $"cannot alter table \"{table.Name}\" because an expression of \"{user.Name}\" uses its row type");
        }
    }

    /// <summary>Refuses a change that stored values of the row type could not follow, if a table has such values.</summary>
    public void RequireNoColumn()
    {
        if (context.Catalog.Defined.Types.FindRow(StoredRowTypes.OidOf(relation)) is not { Name: var name })
            return;
        foreach (Table table in context.Catalog.Tables)
        {
            if (table.Columns.FirstOrDefault(column => column.DeclaredType.Contains(StoredRowTypes.OidOf(relation))) is { } user)
            {
                throw new SqlException(SqlState.FeatureNotSupported,
                    $"cannot alter table \"{name}\" because column \"{table.Name}.{user.Name}\" uses its row type");
            }
        }
    }

    private bool UsesRowType(DefinitionSite site) => site.Key.Kind < DefinitionKind.Query && context.Definitions.Get(site).References
        .Any(each => each.Source == Oids.Of(relation) && (each.Kind == ReferenceKind.Field || each.Oid != each.Source));
}
