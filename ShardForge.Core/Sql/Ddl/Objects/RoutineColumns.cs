using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Keeps SQL-standard routine bodies (<c>BEGIN ATOMIC</c>, <c>RETURN</c>) bound to their columns and keys while a table or view changes. A
/// body in a string literal is resolved again at each call, as in PostgreSQL.
/// </summary>
internal sealed class RoutineColumns(DdlContext context, long relation)
{
    private readonly uint _oid = Oids.Of(relation);

    private (Routine Routine, BoundText Body)[] Users => field ??= FindUsers();

    public bool HasUsers => Users.Length > 0;

    private (Routine, BoundText)[] FindUsers()
    {
        StoredTexts texts = new(context);
        IReadOnlyDictionary<uint, Routine> routines = context.Catalog.Defined.Routines;
        if (routines.Count == 0)
            return [];
        return [.. TextUsers.Reaching(context.Catalog, relation, context.Catalog.Objects.GetRelation(relation).Name)
            .Select(id => routines.GetValueOrDefault(Oids.Of(id))).OfType<Routine>()
            .Where(static routine => routine.BodyKind != RoutineBodyKind.Text)
            .Select(routine => (routine, body: texts.Bind(routine)))
            .Where(each => each.body.Relations.Any(used => used.Id == relation) || each.body.Names.Fields.Exists(IsOwn))];
    }

    private bool IsOwn(UsedField field) => CatalogTypes.SourceOf(field.Row.Oid) == _oid;

    /// <summary>Returns the routines that read or assign a column.</summary>
    public IEnumerable<Routine> FindUsers(string column) => Users
        .Where(each => each.Body.Names.Fields.Exists(field => IsOwn(field) && field.Name == column)
            || each.Body.Relations.Where(used => used.Id == relation).SelectMany(static used => used.Columns)
                .Any(used => used.Column.Name == column && (used.Column.IsNeeded || each.Body.Names.Assigned.Contains(used.Column))))
        .Select(static each => each.Routine);

    /// <summary>Returns the routines that rely on a constraint in GROUP BY or ON CONFLICT.</summary>
    public IEnumerable<Routine> FindKeyUsers(string constraint) =>
        Users.Where(each => UsesOf(constraint, each.Body).Any()).Select(static each => each.Routine);

    public void FollowKey(string constraint, string name)
    {
        foreach ((Routine routine, BoundText body) in Users)
        {
            TokenEdits edits = new(body.Text);
            foreach (int position in UsesOf(constraint, body).Select(static key => key.Position).OfType<int>())
                edits.ReplaceArbiter(position, name);
            if (edits.ToString() is var text && text != routine.Body)
                context.Change.Put(routine with { Body = text });
        }
    }

    private IEnumerable<UsedKey> UsesOf(string constraint, BoundText body) =>
        body.Names.Keys.Where(key => key.Table == relation && key.Name == constraint);

    /// <summary>Rewrites the bodies for a renamed column, or for new columns if <paramref name="old"/> is null.</summary>
    /// <remarks>
    /// A column hides a parameter with the same name. So when <c>t</c> gains a column <c>n</c>, <c>select n from t</c> must become
    /// <c>select $1 from t</c>.
    /// </remarks>
    public void Follow(string? old, params string[] names)
    {
        foreach ((Routine routine, BoundText body) in Users)
        {
            TokenEdits edits = new(body.Text);
            foreach ((int position, int number) in body.Names.Parameters)
            {
                if (edits.Find(position) is { } at && names.Contains(edits.Tokens[at].Text))
                    edits.Replace(at, 1, $"${number}{KeepName(body, position, edits.Tokens[at].Text)}");
            }

            foreach (UsedColumn used in body.Names.Columns)
                Follow(used, body, edits, old, names);

            // A star stands for the columns that it had when the routine was created.
            foreach ((int position, (ScopeTable Table, ScopeColumn Column)[] columns) in body.Names.Stars)
            {
                if (edits.Find(position) is { } at && !edits.Tokens[at].Is("table") && columns.Any(each => each.Table.RelationOid == _oid))
                    edits.ReplaceName(at, string.Join(", ", columns.Select(each => SpellOut(each.Table, each.Column.Name, old, names))));
            }

            if (old is not null)
                body.RenameField(edits, _oid, old, names[0]);
            if (edits.ToString() is var text && text != routine.Body)
                context.Change.Put(routine with { Body = text });
        }
    }

    private void Follow(UsedColumn used, BoundText body, TokenEdits edits, string? old, string[] names)
    {
        if (used.Column?.Name is not { } name || edits.Find(used.Position) is not { } at)
            return;
        bool isRenamed = name == old && used.Table.RelationOid == _oid;
        if (!isRenamed && !names.Contains(name))
            return;
        string now = isRenamed ? names[0] : name;
        bool mayBeTaken = used is { Qualifiers: 0, IsTarget: false, Table.Name: not "" } && (edits.HasName(now)
            || body.Relations.Any(other => other.Columns.Any(each => each.Column.Name == now)));
        edits.Replace(at + (2 * used.Qualifiers), 1, (mayBeTaken ? $"{Identifiers.Quote(used.Table.Name)}." : "")
            + Identifiers.Quote(now) + (isRenamed ? KeepName(body, used.Position, name) : ""));
    }

    private string SpellOut(ScopeTable table, string column, string? old, string[] names) =>
        (table.Name.Length > 0 ? $"{Identifiers.Quote(table.Name)}." : "")
        + (column == old && table.RelationOid == _oid ? $"{Identifiers.Quote(names[0])} AS " : "") + Identifiers.Quote(column);

    private static string KeepName(BoundText body, int position, string name) =>
        body.Names.OutputNames.Contains(position) ? $" AS {Identifiers.Quote(name)}" : "";
}
