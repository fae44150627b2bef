using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs COMMENT ON.</summary>
internal sealed class CommentRunner(DdlContext context)
{
    public void Run(Comment comment)
    {
        // A dump comments on its database under the old name, which must not stop a restore into another one.
        if (comment.Kind == ObjectKind.Database && context.Evaluation.Server!.FindDatabase(comment.Name.Name) is null)
        {
            context.Evaluation.Server!.Session.Notices.Add(
                "WARNING", SqlState.UndefinedDatabase, $"database \"{comment.Name.Name}\" does not exist");
            return;
        }

        bool isPart = comment.Kind is ObjectKind.Column or ObjectKind.Constraint or ObjectKind.Trigger or ObjectKind.Policy
            or ObjectKind.Rule;
        if (context.Finder.FindImplicitType(comment.Kind, comment.Name) is not null)
            throw SqlException.NotSupported("A comment on a built-in type, an array type or the row type of a table");
        NamedObject target = context.Finder.GetOwn(isPart ? ObjectKind.Table : comment.Kind, comment.Name);
        if (comment.Kind == ObjectKind.Table && target.Kind != ObjectKind.Table)
            throw ObjectFinder.WrongKind(comment.Kind, comment.Name);
        CommentKey key = comment switch
        {
            { Column: null } => new CommentKey(target.Class, target.Oid),
            { Kind: ObjectKind.Column } => new CommentKey("pg_class", target.Oid, target.Relation!.GetColumn(comment.Column).Id),
            { Kind: ObjectKind.Trigger or ObjectKind.Policy or ObjectKind.Rule }
                when RowRuleRunner.Get(context.Catalog.FindRules(Oids.IdOf(target.Oid)), comment.Kind, comment.Column, target.Relation!)
                    is var rule => new CommentKey(rule.Class, Oids.Of(rule.Id)),
            _ => new CommentKey("pg_constraint", FindConstraint(target, comment.Column) ?? throw NoConstraint(target, comment.Column)),
        };
        context.Change.Use(target);
        StoredEntry row = ObjectTables.RowOf(key, comment.Text);
        context.Store.Put(row.Key, string.IsNullOrEmpty(comment.Text) ? null : row.Value);
    }

    // The name of a not-null constraint is not stored. It shows by its default form, or by coming from a dump, which turns this setting
    // off and names only constraints that exist.
    private SqlException NoConstraint(NamedObject target, string name)
    {
        bool hasNotNull = target.Definition is UserType domain ? domain.IsNotNull
            : target.Relation?.Columns.Any(static column => column.IsNotNull) == true;
        bool isDump = context.Evaluation.Server!.Session.Settings.Find("check_function_bodies") is "off" or "false";
        return hasNotNull && (isDump || name.Contains("_not_null", StringComparison.Ordinal))
            ? SqlException.NotSupported("A comment on a not-null constraint")
            : new SqlException(SqlState.UndefinedObject, $"constraint \"{name}\" for {target} does not exist");
    }

    private uint? FindConstraint(NamedObject target, string name) => target.Definition is UserType domain
        ? domain.Checks.Where(check => check.Name == name).Select(static check => (uint?)Oids.Of(check.Id)).FirstOrDefault()
        : target.Relation?.Constraints.FirstOrDefault(each => each.Name == name)?.Oid
            ?? context.Catalog.FindRules(Oids.IdOf(target.Oid))?.Triggers.Where(each => each.Constraint > 0 && each.Name == name)
                .Select(static each => (uint?)Oids.Of(each.Constraint)).FirstOrDefault();
}
