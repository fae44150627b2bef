using System.Security.Cryptography;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The encryption functions of <c>pgcrypto</c>: raw AES, and OpenPGP messages with a password.</summary>
internal static class Ciphers
{
    private const int BlockBytes = 16;

    public static IEnumerable<SqlFunction> Functions()
    {
        foreach (string verb in (string[])["encrypt", "decrypt"])
        {
            yield return Define($"{verb}(bytea, bytea, text) bytea",
                (arguments, _) => Transform(verb, arguments[0].Bytes, arguments[1].Bytes, [], arguments[2].Text));
            yield return Define($"{verb}_iv(bytea, bytea, bytea, text) bytea",
                (arguments, _) => Transform(verb, arguments[0].Bytes, arguments[1].Bytes, arguments[2].Bytes, arguments[3].Text));
        }

        foreach (bool isText in (bool[])[true, false])
        {
            (string suffix, string type) = isText ? ("", "text") : ("_bytea", "bytea");
            yield return Define($"pgp_sym_encrypt{suffix}({type}, text, text?) bytea", (arguments, _) => SqlValue.From(PgpMessages.Encrypt(
                isText ? Texts.ToUtf8(arguments[0].Text) : arguments[0].Bytes, arguments[1].Text, isText, OptionsOf(arguments))),
                Volatility.Volatile);
            yield return Define($"pgp_sym_decrypt{suffix}(bytea, text, text?) {type}", (arguments, _) =>
            {
                PgpMessages.CheckOptions(OptionsOf(arguments));
                byte[] plain = PgpMessages.Decrypt(arguments[0].Bytes, arguments[1].Text, isText);
                return isText ? SqlTypes.Text.Format.Read(plain) : SqlValue.From(plain);
            });
        }

        static string OptionsOf(ReadOnlySpan<SqlValue> arguments) => arguments is [_, _, var options] ? options.Text : "";
    }

    private static SqlFunction Define(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Signature.Parse(signature, _ => body, volatility);

    /// <summary>Runs a cipher such as <c>aes-cbc/pad:none</c>. The key and the vector are cut, or filled with zeros, to fit.</summary>
    private static SqlValue Transform(string verb, byte[] data, byte[] key, byte[] vector, string cipher)
    {
        string[] parts = cipher.ToUpperInvariant().Split('/');
        bool isChained = parts[0] switch
        {
            "AES" or "AES-CBC" or "RIJNDAEL" or "RIJNDAEL-CBC" => true,
            "AES-ECB" or "RIJNDAEL-ECB" => false,
            var other when other.Split('-')[0] is "BF" or "BLOWFISH" or "DES" or "3DES" or "DES3" or "CAST5" =>
                throw SqlException.NotSupported("A cipher other than AES in pgcrypto"),
            _ => throw Unknown(),
        };
        PaddingMode padding = parts is [_] or [_, "PAD:PKCS"] ? PaddingMode.PKCS7 : parts is [_, "PAD:NONE"] ? PaddingMode.None
            : throw Unknown();
        Array.Resize(ref key, key.Length <= 16 ? 16 : key.Length <= 24 ? 24 : 32);
        Array.Resize(ref vector, BlockBytes);
        using Aes aes = Aes.Create();
        aes.Key = key;
        try
        {
            return SqlValue.From(verb == "encrypt"
                ? isChained ? aes.EncryptCbc(data, vector, padding) : aes.EncryptEcb(data, padding)
                : isChained ? aes.DecryptCbc(data, vector, padding) : aes.DecryptEcb(data, padding));
        }
        catch (Exception error) when (error is CryptographicException or ArgumentException)
        {
            throw new SqlException(SqlState.ExternalRoutineError, $"{verb} error: {(verb == "encrypt" ? "En" : "De")}cryption failed");
        }

        SqlException Unknown() => new(SqlState.InvalidParameterValue, $"Cannot use \"{cipher}\": No such cipher algorithm");
    }
}
