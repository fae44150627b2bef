using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Keeps the columns and stored expressions of tables and domains right while a relation changes whose row type they use.
/// </summary>
/// <remarks>Such an expression may list the fields by position, as in <c>row(1, 2)::t</c>, so none may go or change its type.</remarks>
internal sealed class RowTypeUsers(DdlContext context, long relation)
{
    private readonly uint _oid = Oids.Of(relation);
    private readonly StoredTexts _texts = new(context);

    public bool IsStored => context.Catalog.Defined.Types.FindRow(StoredRowTypes.OidOf(relation)) is not null;

    private IReadOnlyCollection<long> Reaching =>
        field ??= TextUsers.Reaching(context.Catalog, relation, context.Catalog.Objects.GetRelation(relation).Name);

    private long[] Users => field ??= [.. Reaching.Where(id => BindAll(id).Any(UsesRowType))];

    /// <summary>Rewrites the expressions for a renamed column, and refuses an action that they cannot follow.</summary>
    public void Follow(AlterAction action)
    {
        if (action is SetColumnType || (action is DropColumn drop && context.Catalog.FindTable(relation)?.FindColumn(drop.Column) >= 0))
            RequireNoColumn();
        if (action is RenameColumn renamed && Users.Length > 0)
        {
            _texts.RenameField(Users, _oid, renamed.Column, renamed.NewName);
        }
        else if (action is DropColumn or SetColumnType && Users is [long first, ..])
        {
            string name = context.Catalog.Objects.GetRelation(relation).Name;
            string user = NamedObject.Find(context.Catalog, Oids.Of(first))!.Name;
            throw new SqlException(SqlState.FeatureNotSupported,
                $"cannot alter table \"{name}\" because an expression of \"{user}\" uses its row type");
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

    /// <summary>Refuses a finished change after which one of the expressions no longer binds.</summary>
    public async ValueTask VerifyAsync()
    {
        // Beside a column of the row type, a literal has that type without naming it.
        if ((IsStored ? Reaching : Users) is { Count: > 0 } users)
            StoredTexts.Verify(context, await context.ReloadAsync().ConfigureAwait(false), users);
    }

    private bool UsesRowType(BoundText text) => text.Names.Fields.Exists(field => CatalogTypes.SourceOf(field.Row.Oid) == _oid)
        || text.Objects.Any(used => (used.Oid & CatalogTypes.RowBit) != 0 && CatalogTypes.SourceOf(used.Oid) == _oid);

    private IEnumerable<BoundText> BindAll(long id)
    {
        if (context.Catalog.FindTable(id) is { } table)
        {
            return table.Columns.Select(static column => column.Default ?? column.Generated).OfType<string>()
                .Concat(table.Checks.Select(static check => check.Condition))
                .Concat(table.Indexes.SelectMany(static index => index.Expressions)).Select(text => _texts.Bind(text, table.Columns));
        }

        return context.Catalog.Defined.Find(Oids.Of(id)) is not UserType domain ? []
            : domain.Checks.Select(static check => check.Condition).Append(domain.Default).OfType<string>()
                .Select(text => _texts.Bind(text, domain, isDefault: false));
    }
}
