using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.PgCatalog.Functions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Formats routines for <c>pg_get_functiondef</c> and the related functions. A body is shown as it was written.</summary>
internal sealed class RoutineText(Routine routine, EvaluationContext context)
{
    public static void AddTo(FunctionCatalog catalog)
    {
        Add("pg_get_function_arguments(oid)", static (text, _) => text.Arguments(withDefaults: true), ArgumentsOf);
        Add("pg_get_function_identity_arguments(oid)", static (text, _) => text.Arguments(withDefaults: false), ArgumentsOf);
        Add("pg_get_function_result(oid)", static (text, _) => text.Result(),
            static function => (function.GivesRows ? "SETOF " : "") + BuiltInFunction.TypeNameOf(function.Result));
        Add("pg_get_function_sqlbody(oid)", static (text, _) => text.StandardBody());
        Add("pg_get_functiondef(oid)", static (text, _) => text.Definition());
        Add("pg_get_function_arg_default(oid, int4)", static (text, arguments) => text.DefaultAt((int)arguments[1].Integer - 1));

        static string ArgumentsOf(BuiltInFunction function) => string.Join(", ", function.Arguments.Select(BuiltInFunction.TypeNameOf));

        void Add(string signature, Func<RoutineText, SqlValue[], string?> ofRoutine, Func<BuiltInFunction, string>? ofBuiltIn = null) =>
            ServerFunctions.Add(catalog, signature + " text", (arguments, server, context) => Text(
                server.Catalog.Defined.Routines.TryGetValue((uint)arguments[0].Integer, out Routine? found)
                    ? ofRoutine(new RoutineText(found, context), arguments)
                : BuiltInFunction.Find((uint)arguments[0].Integer) is { } function ? ofBuiltIn?.Invoke(function) : null));
    }

    private string NameOf(uint type) => context.Server!.Catalog.Types.Get(type).NameIn(context);

    public string? DefaultAt(int index) => routine.Parameters.ElementAtOrDefault(index) is { Default: { } text } parameter
        ? UserTypeRelations.DescribeDefault(text, context.Server!.Catalog.Types.Get(parameter.Type), context)
        : null;

    private string Arguments(bool withDefaults) =>
        string.Join(", ", routine.Parameters.Where(static each => each.Mode != ParameterMode.Table)
        .Select((each, i) => Describe(each) + (withDefaults && DefaultAt(i) is { } value ? $" DEFAULT {value}" : "")));

    private string Describe(RoutineParameter parameter) => string.Concat(
        parameter.Mode is ParameterMode.In or ParameterMode.Table && !routine.IsProcedure ? "" : $"{parameter.Mode} ".ToUpperInvariant(),
        parameter.Name.Length == 0 ? "" : Identifiers.Quote(parameter.Name) + " ", NameOf(parameter.Type));

    private string? Result() => routine.IsProcedure ? null
        : routine.Parameters.Where(static each => each.Mode == ParameterMode.Table).Select(Describe).ToArray() is [_, ..] columns
            ? $"TABLE({string.Join(", ", columns)})"
        : (routine.ReturnsSet ? "SETOF " : "") + NameOf(routine.Result);

    private string? StandardBody() => routine.BodyKind switch
    {
        RoutineBodyKind.Return => "RETURN" + OperatorText.QualifyBody(routine, context)["SELECT".Length..],
        RoutineBodyKind.Atomic =>
            routine.Body.Length == 0 ? "BEGIN ATOMIC\nEND" : $"BEGIN ATOMIC\n {OperatorText.QualifyBody(routine, context)};\nEND",
        _ => null,
    };

    private string Definition()
    {
        string quote = routine.IsAggregate ? throw RoutineDefinitions.IsAggregate(routine.Name) : "$" + routine.KindName;
        while (routine.Body.Contains(quote, StringComparison.Ordinal))
            quote += "x";
        string name = $"{Identifiers.Quote(routine.Schema)}.{Identifiers.Quote(routine.Name)}";
        string[] lines =
        [
            $"CREATE OR REPLACE {routine.KindName.ToUpperInvariant()} {name}({Arguments(withDefaults: true)})",
            routine.IsProcedure ? "" : $" RETURNS {Result()}",
            $" LANGUAGE {routine.Language}",
            string.Concat(
                routine.Volatility == Volatility.Volatile ? "" : $" {routine.Volatility}".ToUpperInvariant(),
                routine.Parallel switch { 's' => " PARALLEL SAFE", 'r' => " PARALLEL RESTRICTED", _ => "" },
                routine.IsStrict ? " STRICT" : "", routine.IsSecurityDefiner ? " SECURITY DEFINER" : "",
                routine.IsLeakproof ? " LEAKPROOF" : "",
                routine.Cost == (routine.Library is null ? 100 : 1) ? "" : " COST " + routine.Cost.ToString(CultureInfo.InvariantCulture),
                routine.Rows == 1_000 ? "" : " ROWS " + routine.Rows.ToString(CultureInfo.InvariantCulture)),
            .. routine.AllSettings.Select(setting => $" SET {Identifiers.Quote(setting.Name)} TO " + string.Join(", ",
                (setting.Name == "search_path" ? routine.SearchPath! : [setting.Value])
                    .Select(static each => ExpressionText.Write(new StringLiteral(0, each))))),
            StandardBody() ?? $"AS {(routine.Library is { } file ? $"'{file}', " : "")}{quote}${routine.Body}{quote}$",
        ];
        return string.Concat(lines.Where(static line => line.Length > 0).Select(static line => line + "\n"));
    }
}
