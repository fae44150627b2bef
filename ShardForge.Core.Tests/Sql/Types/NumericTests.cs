using System.Buffers;
using System.Globalization;
using System.Numerics;
using ShardForge.Sql;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Types;

/// <summary>
/// Numerics whose digits fit into a long take fast paths. Around that limit, they are compared with plain big integer arithmetic.
/// </summary>
public sealed class NumericTests
{
    private static readonly BigInteger[] s_edges =
        [0, 5, 1L << 31, 3_037_000_500, 1L << 53, 500_000_000_000_000_000, long.MaxValue / 10, long.MaxValue, BigInteger.Pow(10, 19)];

    private static readonly int[] s_places = [0, 1, 2, 17, 18, 19, 32, 63, 64];

    [Category("Slow")]
    [Test]
    public void Numeric_fast_paths_match_big_integer_arithmetic()
    {
        (BigInteger Digits, int Places)[] all =
        [
            .. s_edges.SelectMany(static edge => (BigInteger[])[edge - 1, edge, edge + 1, 1 - edge, -edge, -edge - 1])
                .SelectMany(static digits => s_places.Select(places => (digits, places))),
        ];
        foreach ((BigInteger digits, int places) in all)
        {
            SqlNumeric left = SqlNumeric.Create(digits, places);
            Assert.That(PartsOf(NumericText.Parse(left.ToString())), Is.EqualTo((digits, places)));
            Assert.That(PartsOf(-left), Is.EqualTo((-digits, places)));
            Assert.That(left.ToDouble(), Is.EqualTo(double.Parse(left.ToString(), CultureInfo.InvariantCulture)));
            foreach (int wanted in s_places)
            {
                BigInteger unit = BigInteger.Pow(10, places), size = BigInteger.Abs(digits) * BigInteger.Pow(10, wanted);
                Assert.That(PartsOf(left.Round(wanted)), Is.EqualTo((digits.Sign * (((2 * size) + unit) / (2 * unit)), wanted)));
                if (wanted >= places)
                    Assert.That(left.Round(wanted).GetHashCode(), Is.EqualTo(left.GetHashCode()), $"{left} with {wanted} places");
            }

            Assert.That(all.Where(other => !Agree(left, SqlNumeric.Create(other.Digits, other.Places))), Is.Empty, $"{left}");
        }
    }

    [Test]
    public void Long_numbers_keep_their_digits_as_text_and_on_the_wire([Values(20, 1_023, 1_024, 1_025, 2_048, 2_049, 9_001)] int count)
    {
        Random random = new(count);
        string mixed = string.Concat(Enumerable.Range(0, count).Select(i => i == 0 ? 7 : i / 700 % 2 == 1 ? 0 : random.Next(10)));
        foreach (string digits in (string[])[mixed, new('9', count), "1".PadRight(count, '0')])
        {
            foreach (int places in (int[])[0, 3, count - 1])
            {
                string text = places == 0 ? "-" + digits : digits.Insert(count - places, ".");
                SqlNumeric value = NumericText.Parse(text);
                ArrayBufferWriter<byte> sent = new();
                SqlTypes.Numeric.Format.Write(SqlValue.From(value), sent);

                Assert.That(SqlNumeric.CountDigits(BigInteger.Abs(value.Digits)), Is.EqualTo(count));
                Assert.That(value.ToString(), Is.EqualTo(text));
                Assert.That(PartsOf(SqlTypes.Numeric.Format.Read(sent.WrittenSpan).Numeric), Is.EqualTo(PartsOf(value)));
            }
        }
    }

    [Test]
    public async Task The_product_with_the_largest_scale_round_trips_through_a_row()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });

        await node.RunAsync(
            "create table t (id int primary key, n numeric); insert into t values (1, 2e-8192 * 3e-8192), (2, 1e-9000 * 1e-9000)");

        Assert.That(await node.RunAsync("select n = 1e-16383, scale(n) from t order by id"), Is.EqualTo("t|16383 f|16383"));
    }

    [Test]
    public void Cheap_powers_and_logarithms_complete_under_the_planning_token()
    {
        CancellationToken planning = EvaluationRun.ForPlanning.Context.GetCancellation();
        SqlNumeric two = SqlNumeric.From(2);

        Assert.That(NumericSeries.Power(two, SqlNumeric.From(10), isFormer: false, planning), Is.EqualTo(SqlNumeric.From(1_024)));
        Assert.That(NumericSeries.Exp(NumericSeries.Ln(two, planning), isFormer: false, planning).Round(10), Is.EqualTo(two));
    }

    [Test]
    public void A_slow_power_stops_when_its_token_is_cancelled() => Assert.Throws<OperationCanceledException>(
        static () => NumericSeries.Power(
                SqlNumeric.From(3), SqlNumeric.From(100_000), isFormer: false, new CancellationToken(canceled: true)));

    [TestCase("log(1 + 1e-16000, 2 * g)")]
    [TestCase("power(1.0001, 2147483647 + 0 * g)")]
    public async Task A_function_that_is_slow_for_a_single_value_can_be_cancelled(string expression)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("set statement_timeout = 50");

        Assert.That(await connection.RunAsync($"select {expression} > 0 from generate_series(1, 1) g").StateAsync(), Is.EqualTo("57014"));
    }

    private static (BigInteger, int) PartsOf(SqlNumeric value) => (value.Digits, value.DecimalPlaces);

    private static bool Agree(SqlNumeric left, SqlNumeric right)
    {
        int places = Math.Max(left.DecimalPlaces, right.DecimalPlaces);
        BigInteger first = left.Digits * BigInteger.Pow(10, places - left.DecimalPlaces);
        BigInteger second = right.Digits * BigInteger.Pow(10, places - right.DecimalPlaces);
        return PartsOf(left + right) == (first + second, places) && PartsOf(left - right) == (first - second, places)
            && PartsOf(left * right) == (left.Digits * right.Digits, left.DecimalPlaces + right.DecimalPlaces)
            && Math.Sign(left.CompareTo(right)) == Math.Sign(first.CompareTo(second));
    }
}
