using System.Globalization;
using System.Numerics;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Types;

/// <summary>Numbers whose digits fit into a long take short ways. Around that limit they are compared with plain big integers.</summary>
public sealed class NumericTests
{
    private static readonly BigInteger[] s_edges =
        [0, 5, 1L << 31, 3_037_000_500, 1L << 53, 500_000_000_000_000_000, long.MaxValue / 10, long.MaxValue, BigInteger.Pow(10, 19)];

    private static readonly int[] s_places = [0, 1, 2, 17, 18, 19, 32, 63, 64];

    [Test]
    public void Short_ways_give_what_big_integers_give()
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
