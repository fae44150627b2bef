using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The citext extension: a text type whose comparisons and pattern matches ignore case.</summary>
internal static class Citext
{
    public static readonly SqlType Type = BuiltInExtension.DefineType("citext", 15_000, new CitextFormat(), TypeCategory.String);

    private static readonly SqlType[] s_castByFunction = [SqlTypes.Char, SqlTypes.Boolean, SqlTypes.Inet];

    public static BuiltInExtension Extension { get; } = new("citext", "1.6", "data type for case-insensitive character strings", AddTo)
    {
        Types = [Type],

        // A cast without a body would let the planner answer email::text = 'A' from an index that ignores case.
        Casts =
        [
            new(Type, SqlTypes.Text, CastContext.Implicit, Same), new(Type, SqlTypes.VarChar, CastContext.Implicit, Same),
            new(Type, SqlTypes.Char, CastContext.Assignment, Same), new(SqlTypes.Text, Type, CastContext.Assignment, Same),
            new(SqlTypes.VarChar, Type, CastContext.Assignment, Same),
            .. s_castByFunction.Select(static source => new SqlCast(source, Type, CastContext.Assignment, AsText(source))),
        ],
        OperatorClasses =
        [
            new("citext_ops", "btree", Type, IsDefault: true), new("citext_ops", "hash", Type, IsDefault: true),
            new("citext_pattern_ops", "btree", Type, IsDefault: false),
        ],
    };

    private static SqlValue Same(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => arguments[0];

    private static FunctionBody AsText(SqlType source) =>
        Casts.All().First(cast => cast.Source == source && cast.Target == SqlTypes.Text).Body!;

    private static void AddTo(FunctionCatalog table)
    {
        foreach (SqlType source in s_castByFunction)
            table.Add($"citext({source.Name}) citext", AsText(source));
        AddComparisons(table);
        AddMatches(table);
        AddSearches(table);
    }

    private static void AddComparisons(FunctionCatalog table)
    {
        ComparisonFunctions.AddOrdered(table, Type);
        foreach ((string symbol, string name) in new[] { ("=", "eq"), ("<>", "ne"), ("<", "lt"), ("<=", "le"), (">", "gt"), (">=", "ge") })
        {
            FunctionBody body = table.GetOperators(symbol)[0].Bind([Type, Type]);
            table.Add($"citext_{name}(citext, citext) bool", body);
            if (name is "eq" or "ne")
                continue;
            table.AddOperator($"~{symbol}~(citext, citext) bool", body);
            table.Add($"citext_pattern_{name}(citext, citext) bool", body);
        }

        table.Add("citext_cmp(citext, citext) int4", static (arguments, _) => SqlValue.From((long)Math.Sign(Compare(arguments))));
        table.Add("citext_pattern_cmp(citext, citext) int4", static (arguments, _) => SqlValue.From((long)Math.Sign(Compare(arguments))));
        table.Add("citext_smaller(citext, citext) citext", static (arguments, _) => arguments[Compare(arguments) < 0 ? 0 : 1]);
        table.Add("citext_larger(citext, citext) citext", static (arguments, _) => arguments[Compare(arguments) > 0 ? 0 : 1]);
        table.AddAggregate("min(citext) citext", static types => () => new MinMaxAccumulator(types[0], -1));
        table.AddAggregate("max(citext) citext", static types => () => new MinMaxAccumulator(types[0], 1));

        static int Compare(ReadOnlySpan<SqlValue> arguments) => Type.Format.Compare(arguments[0], arguments[1]);
    }

    private static void AddMatches(FunctionCatalog table)
    {
        foreach ((string symbol, string name) in
            new[] { ("~~", "texticlike"), ("!~~", "texticnlike"), ("~", "texticregexeq"), ("!~", "texticregexne") })
        {
            FunctionBody body = FunctionCatalog.BuiltIn.GetOperators(symbol + "*")[0].Bind([SqlTypes.Text, SqlTypes.Text]);
            foreach (string pattern in (string[])["citext", "text"])
            {
                table.AddOperator($"{symbol}(citext, {pattern}) bool", body);
                table.AddOperator($"{symbol}*(citext, {pattern}) bool", body);
                table.Add($"{name}(citext, {pattern}) bool", body);
            }
        }
    }

    private static void AddSearches(FunctionCatalog table)
    {
        FunctionBody match = BodyOf("regexp_match"), replace = BodyOf("regexp_replace"), split = BodyOf("regexp_split_to_array");
        FunctionBody position = BodyOf("strpos"), translate = BodyOf("translate");
        table.Add("regexp_match(citext, citext, text?) text[]", (arguments, context) => match(IgnoreCase(arguments, 2), context));
        table.Add("regexp_replace(citext, citext, text, text?) text", (arguments, context) => replace(IgnoreCase(arguments, 3), context));
        table.Add("regexp_split_to_array(citext, citext, text?) text[]", (arguments, context) => split(IgnoreCase(arguments, 2), context));
        foreach ((string name, string result) in new[] { ("regexp_matches", "text[]"), ("regexp_split_to_table", "text") })
        {
            SetFunctionBody rows = FunctionCatalog.BuiltIn.GetFunctions(name)[0].BindRows!([]);
            table.AddRows($"{name}(citext, citext, text?) {result}", _ => (arguments, context) => rows(IgnoreCase(arguments, 2), context));
        }

        table.Add("strpos(citext, citext) int4", (arguments, context) => position([Lower(arguments[0]), Lower(arguments[1])], context));
        table.Add("replace(citext, citext, citext) text",
            (arguments, context) => replace([arguments[0], AsPattern(arguments[1]), arguments[2], SqlValue.From("gi")], context));
        table.Add("split_part(citext, citext, int4) text", (arguments, context) =>
            split([arguments[0], AsPattern(arguments[1]), SqlValue.From("i")], context).Array.Elements
                .ElementAtOrDefault((int)Math.Max(arguments[2].Integer - 1, -1)));
        table.Add("translate(citext, citext, text) text", (arguments, context) => translate(
            [translate([arguments[0], Lower(arguments[1]), arguments[2]], context), SqlValue.From(Characters.ToUpper(arguments[1].Text)),
                arguments[2]], context));

        static FunctionBody BodyOf(string name) => FunctionCatalog.BuiltIn.GetFunctions(name)[0].Bind([]);

        static SqlValue Lower(SqlValue value) => SqlValue.From(Characters.ToLower(value.Text));
    }

    /// <summary>Adds the flag <c>i</c> to the arguments of a regular expression function, unless its flags include <c>c</c>.</summary>
    private static SqlValue[] IgnoreCase(ReadOnlySpan<SqlValue> arguments, int flagsAt)
    {
        string flags = arguments.Length > flagsAt ? arguments[flagsAt].Text : "";
        return [.. arguments[..flagsAt], SqlValue.From(flags.Contains('c', StringComparison.Ordinal) ? flags : flags + "i")];
    }

    private static SqlValue AsPattern(SqlValue text) => SqlValue.From(
        string.Concat(text.Text.Select(static each => char.IsAscii(each) && !char.IsAsciiLetterOrDigit(each) ? $"\\{each}" : $"{each}")));
}
