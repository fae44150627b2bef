using System.Globalization;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Indexing;

/// <summary>The functions and operators of the extension pg_trgm.</summary>
internal static class TrigramFunctions
{
    public const string Threshold = "pg_trgm.similarity_threshold", WordThreshold = "pg_trgm.word_similarity_threshold",
        StrictWordThreshold = "pg_trgm.strict_word_similarity_threshold";

    public static IReadOnlyDictionary<string, string> Defaults { get; } = new Dictionary<string, string>(StringComparer.Ordinal)
    {
        [Threshold] = "0.3",
        [WordThreshold] = "0.6",
        [StrictWordThreshold] = "0.5",
    };

    public static BuiltInExtension Extension { get; } = new("pg_trgm", "1.6", "similarity of texts and index searches by trigrams", AddTo)
    {
        OperatorClasses = OperatorClasses.Of("pg_trgm"),
    };

    public static double GetThreshold(string setting, EvaluationContext context) =>
        double.Parse(context.Host?.FindSetting(setting) ?? Defaults[setting], CultureInfo.InvariantCulture);

    private static void AddTo(FunctionCatalog table)
    {
        table.Add("show_trgm(text) text[]", static (arguments, _) => SqlValue.From(SqlArray.Of(SqlTypes.Text,
            [.. Trigrams.SetOf(arguments[0].Text).ToArray().OrderBy(static trigram => trigram ^ 0x80_8080).Select(Show)])));
        table.Add("show_limit() float4", static (_, context) => ShowLimit(context), Volatility.Stable);
        table.Add("set_limit(float4) float4", static (arguments, context) =>
        {
            context.Host?.ChangeSetting(Threshold, SqlTypes.Float4.Format.Format(arguments[0], EvaluationContext.Default));
            return ShowLimit(context);
        }, Volatility.Volatile);

        AddMeasure(table, "similarity", Threshold, Trigrams.Similarity, [("%", "<->", "_op", "_dist")]);
        AddMeasure(table, "word_similarity", WordThreshold, static (word, text) => Trigrams.WordSimilarity(word, text, isStrict: false),
            [("<%", "<<->", "_op", "_dist_op"), ("%>", "<->>", "_commutator_op", "_dist_commutator_op")]);
        AddMeasure(table, "strict_word_similarity", StrictWordThreshold,
            static (word, text) => Trigrams.WordSimilarity(word, text, isStrict: true),
            [("<<%", "<<<->", "_op", "_dist_op"), ("%>>", "<->>>", "_commutator_op", "_dist_commutator_op")]);
    }

    /// <summary>Adds a measure with its test and its distance. The second form of these takes the operands in reverse order.</summary>
    private static void AddMeasure(FunctionCatalog table, string name, string setting, Func<string, string, float> measure,
        (string Test, string Distance, string TestEnding, string DistanceEnding)[] forms)
    {
        table.Add($"{name}(text, text) float4", (arguments, _) => SqlValue.From((double)measure(arguments[0].Text, arguments[1].Text)));
        foreach ((int first, (string test, string distance, string testEnding, string distanceEnding)) in forms.Index())
        {
            table.Add($"{name}{testEnding}(text, text) bool", Test, Volatility.Stable);
            table.AddOperator($"{test}(text, text) bool", Test, Volatility.Stable);
            table.Add($"{name}{distanceEnding}(text, text) float4", Distance);
            table.AddOperator($"{distance}(text, text) float4", Distance);

            SqlValue Test(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) =>
                SqlValue.From(measure(arguments[first].Text, arguments[1 - first].Text) >= GetThreshold(setting, context));

            SqlValue Distance(ReadOnlySpan<SqlValue> arguments, EvaluationContext _) =>
                SqlValue.From((double)(1 - measure(arguments[first].Text, arguments[1 - first].Text)));
        }
    }

    private static SqlValue ShowLimit(EvaluationContext context) => SqlValue.From((double)(float)GetThreshold(Threshold, context));

    private static SqlValue Show(int trigram)
    {
        string text = new([(char)(trigram >> 16), (char)((trigram >> 8) & 0xFF), (char)(trigram & 0xFF)]);
        return SqlValue.From(text.All(static each => each == ' ' || char.IsAsciiLetterOrDigit(each)) ? text : $"0x{trigram:x6}");
    }
}
