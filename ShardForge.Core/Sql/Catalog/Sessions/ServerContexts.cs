using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>The members of an <see cref="EvaluationContext"/> that need the catalog.</summary>
internal static class ServerContexts
{
    extension(EvaluationContext context)
    {
        /// <summary>The catalog and the session of the statement, or null outside a statement.</summary>
        public ServerView? Server => (ServerView?)context.Host;

        /// <summary>Checks the database in a name such as <c>shop.public.orders</c>, if one was written.</summary>
        /// <exception cref="SqlException">0A000: it is not the session's database.</exception>
        public void RequireOwnDatabase(ObjectName name)
        {
            if (name.Catalog is { } database && database != context.DatabaseName && context.Server is { } server
                && server.FindDatabase(database)?.Id != server.Catalog.Database)
            {
                throw new SqlException(
                    SqlState.FeatureNotSupported, $"cross-database references are not implemented: \"{name}\"", name.Position);
            }
        }

        /// <summary>Returns a context with another role's privileges. Names are still resolved with the user's search path.</summary>
        public EvaluationContext As(Role role) => context with { Host = context.Server?.As(role) };

        /// <summary>
        /// Returns a context for code that runs as its owner: a SECURITY DEFINER routine, a referential action or a materialized view
        /// refresh.
        /// </summary>
        /// <remarks>
        /// The search path is resolved again for the owner. Otherwise the caller's <c>$user</c> schema could supply the code that runs.
        /// </remarks>
        public EvaluationContext AsOwner(Role owner) => context.As(owner).WithPath(context.RoutinePath) with { RunsAsOwner = true };

        /// <summary>Returns a context with a routine's <c>search_path</c>, or with the session's if <paramref name="names"/> is
        /// null.</summary>
        public EvaluationContext WithPath(IReadOnlyList<string>? names) => context with
        {
            RoutinePath = names,
            SearchPath = context.Server is not { } server ? names ?? context.SearchPath : SearchPaths.Resolve(
                names ?? server.Session.Settings.View.SearchPath, server.User, context.TemporarySchema, server.Catalog),
        };
    }
}
