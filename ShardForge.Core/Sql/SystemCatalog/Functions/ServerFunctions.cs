using ShardForge.Sql.Language;
using ShardForge.Sql.SystemCatalog.Relations;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;
using static ShardForge.Sql.SystemCatalog.Cell;

namespace ShardForge.Sql.SystemCatalog.Functions;

/// <summary>What a statement can ask the server about itself: chapter 9.26 of PostgreSQL's manual.</summary>
/// <remarks>A tool breaks at a function that is missing, and not at one that has nothing to say. So all that tools call are here, and
/// <see cref="SilentFunctions"/> has those that always give NULL.</remarks>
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
        ListFunctions.AddTo(catalog);
        WaitingFunctions.AddTo(catalog);
        SilentFunctions.AddTo(catalog);
    }

    /// <summary>Answers depend on the definitions, so they hold for one statement.</summary>
    public static void Add(FunctionCatalog catalog, string signature, Func<SqlValue[], ServerView, EvaluationContext, SqlValue> answer,
        Volatility volatility = Volatility.Stable) =>
        catalog.Add(signature, (arguments, context) => answer([.. arguments], ServerOf(context), context), volatility);

    public static ServerView ServerOf(EvaluationContext context) =>
        context.Server ?? throw SqlException.NotSupported("A question about the server, outside of a session,");

    public static bool FlagOf(SqlValue[] arguments, int place) => place < arguments.Length && arguments[place].Boolean;

    public static uint OidOf(SqlValue value) => (uint)value.Integer;

    /// <summary>Constants, for questions that have one answer here.</summary>
    public static void AddConstant(FunctionCatalog catalog, string signature, SqlValue answer) =>
        catalog.Add(signature, (_, _) => answer, Volatility.Stable);

    public static SqlValue Names(IEnumerable<string> names) => Cell.Array(SqlTypes.Name, names.Select(Text));
}
