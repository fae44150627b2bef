using System.Buffers.Binary;
using System.Security.Cryptography;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The functions of uuid-ossp, and the hash, password and random functions of pgcrypto.</summary>
internal static class ExtensionFunctions
{
    private const int RandomBytesMax = 1_024;

    // Version 1 counts steps of 100 ns from the first day of the Gregorian calendar (RFC 9562, section 5.1).
    private static readonly long s_gregorianTicks = new DateTime(1582, 10, 15).Ticks;

    public static BuiltInExtension Uuid { get; } =
        new("uuid-ossp", "1.1", "generate universally unique identifiers (UUIDs)", static table => table.AddAll(UuidFunctions()));

    public static BuiltInExtension Crypto { get; } =
        new("pgcrypto", "1.3", "cryptographic functions", static table => table.AddAll(CryptoFunctions().Concat(Ciphers.Functions())));

    /// <summary>Its views and its function are built in, so installing it adds only the name.</summary>
    public static BuiltInExtension Statements { get; } =
        new("pg_stat_statements", "1.10", "track planning and execution statistics of all SQL statements executed", static _ => { });

    /// <summary>The executor runs its function when a trigger fires.</summary>
    public static BuiltInExtension ModificationTime { get; } = new("moddatetime", "1.0", "functions for tracking last modification time",
        static table => table.Add("moddatetime() trigger", static (_, _) =>
            throw new SqlException(SqlState.FeatureNotSupported, "trigger functions can only be called as triggers"), Volatility.Volatile));

    /// <summary>The planner knows its sampling method, so installing it adds only the name.</summary>
    public static BuiltInExtension SampleRows { get; } =
        new("tsm_system_rows", "1.0", "TABLESAMPLE method which accepts number of rows as a limit", static _ => { });

    /// <summary>The planner runs a call of <c>crosstab</c> that has a column definition list.</summary>
    public static BuiltInExtension PivotTables { get; } =
        new("tablefunc", "1.0", "functions that manipulate whole tables, including crosstab", static table =>
        {
            foreach (string parameters in (string[])["text", "text, text", "text, int4"])
            {
                table.AddRows($"crosstab({parameters}) record", static _ => static (_, _) =>
                    throw SqlException.NotSupported("crosstab without a column definition list"));
            }
        });

    private static SqlFunction Define(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Signature.Parse(signature, _ => body, volatility);

    private static IEnumerable<SqlFunction> UuidFunctions()
    {
        yield return Define("uuid_nil() uuid", static (_, _) => SqlValue.From(Guid.Empty));
        foreach ((string name, int digit) in new[] { ("dns", 0), ("url", 1), ("oid", 2), ("x500", 4) })
            yield return Define($"uuid_ns_{name}() uuid", (_, _) => SqlValue.From(new Guid($"6ba7b81{digit}-9dad-11d1-80b4-00c04fd430c8")));
        yield return Define("uuid_generate_v1() uuid", static (_, context) => FromClock(context), Volatility.Volatile);
        yield return Define("uuid_generate_v1mc() uuid", static (_, context) => FromClock(context), Volatility.Volatile);
        yield return Define("uuid_generate_v3(namespace uuid, name text) uuid", static (arguments, _) => FromName(arguments, "md5", 3));
        yield return Define("uuid_generate_v4() uuid", static (_, _) => ToUuid(RandomNumberGenerator.GetBytes(16), 4), Volatility.Volatile);
        yield return Define("uuid_generate_v5(namespace uuid, name text) uuid", static (arguments, _) => FromName(arguments, "sha1", 5));
    }

    private static SqlValue FromClock(EvaluationContext context)
    {
        long time = context.Clock.GetUtcNow().UtcTicks - s_gregorianTicks;
        byte[] bytes = RandomNumberGenerator.GetBytes(16);
        BinaryPrimitives.WriteInt64BigEndian(bytes, (time << 32) | ((time >> 16) & 0xFFFF_0000) | (time >> 48));

        // The multicast bit marks the node id as random, and not a hardware address.
        bytes[10] |= 3;
        return ToUuid(bytes, 1);
    }

    private static SqlValue FromName(ReadOnlySpan<SqlValue> arguments, string algorithm, int version) =>
        ToUuid(Hash([.. arguments[0].Uuid.ToByteArray(bigEndian: true), .. Texts.ToUtf8(arguments[1].Text)], algorithm), version);

    private static SqlValue ToUuid(byte[] bytes, int version)
    {
        bytes[6] = (byte)((bytes[6] & 0x0F) | (version << 4));
        bytes[8] = (byte)((bytes[8] & 0x3F) | 0x80);
        return SqlValue.From(new Guid(bytes.AsSpan(0, 16), bigEndian: true));
    }

    private static IEnumerable<SqlFunction> CryptoFunctions()
    {
        foreach (string type in (string[])["text", "bytea"])
        {
            yield return Define($"digest({type}, text) bytea",
                (arguments, _) => SqlValue.From(Hash(BytesOf(arguments[0]), arguments[1].Text)));
            yield return Define($"hmac({type}, {type}, text) bytea", (arguments, _) =>
                SqlValue.From(CryptographicOperations.HmacData(Find(arguments[2].Text), BytesOf(arguments[1]), BytesOf(arguments[0]))));

            byte[] BytesOf(SqlValue value) => type == "text" ? Texts.ToUtf8(value.Text) : value.Bytes;
        }

        yield return Define("crypt(text, text) text",
            static (arguments, _) => SqlValue.From(PasswordHashes.Hash(arguments[0].Text, arguments[1].Text)));
        yield return Define("gen_salt(text, int4?) text", static (arguments, _) => SqlValue.From(
            PasswordHashes.CreateSalt(arguments[0].Text, arguments is [_, var cost] ? cost.Integer : 0)), Volatility.Volatile);
        yield return Define("gen_random_uuid() uuid", static (_, _) => ToUuid(RandomNumberGenerator.GetBytes(16), 4), Volatility.Volatile);
        yield return Define("gen_random_bytes(int4) bytea", static (arguments, _) => arguments[0].Integer is >= 1 and <= RandomBytesMax
            ? SqlValue.From(RandomNumberGenerator.GetBytes((int)arguments[0].Integer))
            : throw new SqlException(SqlState.ExternalRoutineError, "Length not in range"), Volatility.Volatile);
    }

    private static byte[] Hash(byte[] bytes, string algorithm) => CryptographicOperations.HashData(Find(algorithm), bytes);

    private static HashAlgorithmName Find(string name) => name.ToUpperInvariant() switch
    {
        ("MD5" or "SHA1" or "SHA256" or "SHA384" or "SHA512") and var known => new HashAlgorithmName(known),
        "SHA224" => throw SqlException.NotSupported("SHA-224 in pgcrypto"),
        _ => throw new SqlException(SqlState.InvalidParameterValue, $"Cannot use \"{name}\": No such hash algorithm"),
    };
}
