using System.Buffers;
using System.Collections.Concurrent;
using System.IO.Hashing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Xml;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The functions of the calls that have a <see cref="CallForm"/>. No name leads to them.</summary>
internal static class FormFunctions
{
    private const string Name = "special form";

    private static readonly string[] s_inputs = ["text", "json", "jsonb", "bytea"], s_lists = ["", "variadic any"];
    private static readonly ConcurrentDictionary<CallForm, SqlFunction[]> s_overloads = new();

    public static IReadOnlyList<SqlFunction> Of(CallForm form) => s_overloads.GetOrAdd(form, static form => form switch
    {
        JsonTestForm test => [.. s_inputs.Select(type => Signature.Parse(
            $"{Name}({type}) bool", _ => (arguments, _) => SqlValue.From(IsJson(arguments[0], test)), Volatility.Immutable))],
        JsonBuildForm build => [.. s_lists.Select(list => Signature.Parse(
            $"{Name}({list}) {(build.IsJsonb ? "jsonb" : "json")}",
            types => (arguments, context) => Build(build, types, arguments, context), Volatility.Stable, isStrict: false))],
        JsonInputForm => [.. s_inputs.Select(static type => Signature.Parse($"{Name}({type}) {(type == "jsonb" ? type : "json")}",
            static _ => static (arguments, context) => TextOf(arguments[0]) is { } text
                ? SqlTypes.Json.Format.Parse(text, context) : arguments[0], Volatility.Immutable))],
        XmlForm xml => [XmlConstructors.Of(xml.Keyword, Name)],
        TableOidForm => [Signature.Parse($"{Name}(oid, xid) oid", static _ => static (arguments, _) => arguments[0], Volatility.Stable)],
        SampleForm { IsRepeatable: true } =>
            [Signature.Parse($"{Name}(float4, float8, tid) bool", static _ => IsInSample, Volatility.Stable, isStrict: false)],
        _ => [Signature.Parse($"{Name}(float4) bool", static _ => IsInSample, Volatility.Volatile, isStrict: false)],
    });

    public static bool Has(SqlFunction function) => function is { Name: Name, Schema: null };

    /// <summary>Returns the text of a string, of json or of UTF-8 bytes, and null for jsonb.</summary>
    private static string? TextOf(SqlValue value) =>
        value.Reference is byte[] bytes ? TextFormat.ReadText(bytes) : value.Reference as string;

    private static bool IsJson(SqlValue value, JsonTestForm test)
    {
        string? text = TextOf(value);
        try
        {
            return (text is null ? value.Json : JsonParser.Check(text, test.HasUniqueKeys)) switch
            {
                JsonObject => test.Item is "value" or "object",
                JsonArray => test.Item is "value" or "array",
                _ => test.Item is "value" or "scalar",
            };
        }
        catch (SqlException error)
            when (error.SqlState is SqlState.InvalidText or SqlState.DuplicateJsonKey or SqlState.UntranslatableCharacter)
        {
            return false;
        }
    }

    private static SqlValue Build(
        JsonBuildForm form, IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> values, EvaluationContext context)
    {
        JsonCollector all = new(form, isAggregate: false);
        for (int i = 0, step = form.IsObject ? 2 : 1; i < values.Length; i += step)
            all.Add(types[i], values[i], types[i + step - 1], values[i + step - 1], context);
        return all.ToValue();
    }

    private static SqlValue IsInSample(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        if (arguments[0] is not { IsNull: false, Float: >= 0 and <= 100 and var percent })
            throw new SqlException(SqlState.InvalidSampleArgument, "sample percentage must be between 0 and 100");
        if (arguments is not [_, var seed, { Record: var row }])
            return SqlValue.From(context.Random.NextDouble() * 100 < percent);
        if (seed.IsNull)
            throw new SqlException(SqlState.InvalidSampleRepeat, "TABLESAMPLE REPEATABLE parameter cannot be null");

        // The last part of a ctid is the row's version.
        ArrayBufferWriter<byte> key = new();
        for (int i = 0; i < row.Values.Length - 1; i++)
            row.Types[i].Format.Write(row.Values[i], key);
        return SqlValue.From(Math.ScaleB(XxHash3.HashToUInt64(key.WrittenSpan, seed.Integer) >> 11, -53) * 100 < percent);
    }
}
