using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Time-ordered UUIDs (RFC 9562, section 5.7, with the finer clock of section 6.2).</summary>
/// <remarks><code>
/// | milliseconds since 1970, 48 bits | version 7, 4 bits | fraction of the millisecond, 12 bits | variant, 2 bits | random, 62 bits |
/// </code></remarks>
internal static class UuidFunctions
{
    public const string Version7 = "uuidv7";

    // The least step of the clock that changes the fraction.
    private const long StepTicks = 3;

    // The last time that each clock has given. The UUIDs of a node ascend even if its clock stands still or goes back.
    private static readonly ConditionalWeakTable<TimeProvider, StrongBox<long>> s_last = [];

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add($"{Version7}() uuid",
            static (_, context) => Create(NextTicks(context.Clock)), Volatility.Volatile);
        catalog.Add($"{Version7}(interval) uuid", static (arguments, context) =>
        {
            long ticks = NextTicks(context.Clock), now = Timestamps.ToMicroseconds(DateTimeOffset.UnixEpoch.AddTicks(ticks));
            Int128 shift = (Int128)IntervalMath.AddTo(now, arguments[0].Interval, context.TimeZone) - now;
            return Create(ticks + (shift * TimeSpan.TicksPerMicrosecond));
        }, Volatility.Volatile);
    }

    private static long NextTicks(TimeProvider clock)
    {
        long now = (clock.GetUtcNow() - DateTimeOffset.UnixEpoch).Ticks;
        StrongBox<long> last = s_last.GetOrCreateValue(clock);
        lock (last)
            return last.Value = Math.Max(now, last.Value + StepTicks);
    }

    private static SqlValue Create(Int128 ticks)
    {
        (Int128 milliseconds, Int128 rest) = Int128.DivRem(ticks, TimeSpan.TicksPerMillisecond);
        if (ticks < 0 || milliseconds >= 1L << 48)
            throw new SqlException(SqlState.DateTimeOverflow, "timestamp out of range for UUID version 7");
        Span<byte> bytes = stackalloc byte[16];
        BinaryPrimitives.WriteUInt64BigEndian(
            bytes, ((ulong)milliseconds << 16) | 0x7000 | (ulong)(rest * 4096 / TimeSpan.TicksPerMillisecond));
        RandomNumberGenerator.Fill(bytes[8..]);
        bytes[8] = (byte)((bytes[8] & 0x3F) | 0x80);
        return SqlValue.From(new Guid(bytes, bigEndian: true));
    }
}
