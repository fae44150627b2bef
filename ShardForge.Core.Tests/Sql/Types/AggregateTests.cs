using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Tests.Sql.Types;

public sealed class AggregateTests
{
    /// <summary>Answers of PostgreSQL 15 for <c>select f(x) from unnest(…) x</c>.</summary>
    [TestCase("sum", "int4", "1|2|NULL", "3 : bigint")]
    [TestCase("sum", "int8", "9223372036854775807|1", "9223372036854775808 : numeric")]
    [TestCase("sum", "int4", "NULL", "NULL : bigint")]
    [TestCase("count", "int4", "1|NULL|3", "2 : bigint")]
    [TestCase("avg", "int4", "1|2", "1.5000000000000000 : numeric")]
    [TestCase("avg", "float8", "1|2", "1.5 : double precision")]
    [TestCase("min", "text", "b|a|NULL", "a : text")]
    [TestCase("max", "date", "2020-01-01|2021-01-01", "2021-01-01 : date")]
    [TestCase("array_agg", "int4", "1|NULL|3", "{1,NULL,3} : integer[]")]
    [TestCase("json_agg", "text", "a|NULL", "[\"a\", null] : json")]
    [TestCase("bool_and", "bool", "t|f", "f : boolean")]
    [TestCase("stddev", "int4", "1|2|3|4", "1.2909944487358056 : numeric")]
    [TestCase("var_pop", "int4", "1|2|3|4", "1.2500000000000000 : numeric")]
    [TestCase("variance", "float8", "1|2|3|4", "1.6666666666666667 : double precision")]
    public void Aggregates_have_the_values_and_types_of_PostgreSQL(string name, string typeName, string values, string answer)
    {
        Assert.That(SqlTypes.TryGet(typeName, out SqlType? type));
        ResolvedFunction resolved = OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, name, [type!], position: 0);
        IReadOnlyList<SqlType> types = [.. resolved.Arguments.Select(argument => argument == SqlTypes.Any ? type! : argument)];
        Accumulator accumulator = resolved.Function.BindAggregate!(types)();
        foreach (string value in values.Split('|'))
        {
            SqlValue added = value == "NULL" ? SqlValue.Null : type!.Format.Parse(value, EvaluationContext.Default);
            accumulator.Add([added], EvaluationContext.Default);
        }

        SqlValue result = accumulator.GetResult();
        Assert.That($"{(result.IsNull ? "NULL" : resolved.Result.Format.Format(result, EvaluationContext.Default))} : {resolved.Result}",
            Is.EqualTo(answer));
    }

    [TestCase("1, 3", "1 2 3")]
    [TestCase("5, 1, -2", "5 3 1")]
    [TestCase("3, 1", "")]
    public void Generate_series_counts_up_or_down(string arguments, string expected)
    {
        SqlValue[] values = [.. arguments.Split(", ").Select(long.Parse).Select(SqlValue.From)];
        SqlType[] types = [.. values.Select(_ => SqlTypes.Int4)];
        ResolvedFunction series = OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, "generate_series", types, position: 0);
        IEnumerable<SqlValue[]> rows = series.Function.BindRows!(types)(values, EvaluationContext.Default);
        Assert.That(string.Join(' ', rows.Select(row => row[0].Integer)), Is.EqualTo(expected));
    }
}
