using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>Registers the system information functions (chapter 9.26 of PostgreSQL's manual).</summary>
/// <remarks>
/// Tools fail on a missing function, but not on one that returns NULL. So every function that tools call exists, and those that always
/// return NULL are in <see cref="NullFunctions"/>.
/// </remarks>
internal static class ServerFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        SessionFunctions.AddTo(catalog);
        NameFunctions.AddTo(catalog);
        DefinitionFunctions.AddTo(catalog);
        PrivilegeFunctions.AddTo(catalog);
        SizeFunctions.AddTo(catalog);
        CommentRelations.AddTo(catalog);
        CollationRelations.AddTo(catalog);
        ExtensionRelations.AddTo(catalog);
        ExtendedStatisticsRelations.AddTo(catalog);
        RowRuleRelations.AddTo(catalog);
        RewriteRelations.AddTo(catalog);
        EventTriggerRelations.AddTo(catalog);
        PublicationRelations.AddTo(catalog);
        PartitionRelations.AddTo(catalog);
        ListFunctions.AddTo(catalog);
        InformationFunctions.AddTo(catalog);
        WaitingFunctions.AddTo(catalog);
        TransactionFunctions.AddTo(catalog);
        ValueFunctions.AddTo(catalog);
        ObjectDescriptions.AddTo(catalog);
        NullFunctions.AddTo(catalog);
    }

    /// <summary>
    /// Adds a function that reads the catalog or session. It is STABLE by default, because its result holds for one statement.
    /// </summary>
    public static void Add(FunctionCatalog catalog, string signature, Func<SqlValue[], ServerView, EvaluationContext, SqlValue> answer,
        Volatility volatility = Volatility.Stable) =>
        catalog.Add(signature, (arguments, context) => answer([.. arguments], ServerOf(context), context), volatility);

    public static ServerView ServerOf(EvaluationContext context) =>
        context.Server ?? throw SqlException.NotSupported("A question about the server, outside of a session,");

    public static bool FlagOf(SqlValue[] arguments, int place) => place < arguments.Length && arguments[place].Boolean;

    public static uint OidOf(SqlValue value) => (uint)value.Integer;

    /// <summary>Adds a function that always returns the same value here.</summary>
    public static void AddConstant(FunctionCatalog catalog, string signature, SqlValue answer) =>
        catalog.Add(signature, (_, _) => answer, Volatility.Stable);

    public static SqlValue Names(IEnumerable<string> names) => Cell.Array(SqlTypes.Name, names.Select(Text));
}
