using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The functions <c>crypt</c> and <c>gen_salt</c> of pgcrypto.</summary>
/// <remarks><code>
/// bf    $2a$ | cost, 2 digits | $ | salt, 22 letters | hash, 31 letters
/// md5   $1$ | salt, up to 8 letters | $ | hash, 22 letters
/// </code></remarks>
internal static class PasswordHashes
{
    private const string Base64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    private const string BcryptLetters = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    private const string Md5Letters = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    private const int CostMin = 4, CostMax = 31, DefaultCost = 6, HeadLength = 7, SaltLetters = 22, Md5Rounds = 1_000, Md5SaltMax = 8;

    /// <summary>Creates a random salt. <paramref name="cost"/> is 0 for the default.</summary>
    public static string CreateSalt(string algorithm, long cost) => (algorithm.ToUpperInvariant(), cost) switch
    {
        ("BF", 0 or (>= CostMin and <= CostMax)) => string.Create(CultureInfo.InvariantCulture,
            $"$2a${(cost == 0 ? DefaultCost : cost):D2}${Encode(RandomNumberGenerator.GetBytes(Bcrypt.SaltBytes))}"),
        ("BF", _) => throw new SqlException(SqlState.InvalidParameterValue, "gen_salt: Incorrect number of rounds"),
        ("MD5", _) => $"$1${RandomNumberGenerator.GetString(Md5Letters, Md5SaltMax)}",
        ("DES" or "XDES", _) => throw SqlException.NotSupported("DES in pgcrypto"),
        _ => throw new SqlException(SqlState.InvalidParameterValue, "gen_salt: Unknown salt algorithm"),
    };

    /// <summary>Hashes a password. <paramref name="setting"/> is a salt, or a whole hash whose algorithm and salt are used.</summary>
    public static string Hash(string password, string setting) => setting switch
    {
        ['$', '2', 'a', '$', ..] => HashWithBcrypt(Texts.ToUtf8(password), setting),
        ['$', '1', '$', .. var rest] => HashWithMd5(Texts.ToUtf8(password), rest[..Math.Min(rest.Length, Md5SaltMax)].Split('$')[0]),
        [] or [_] => throw InvalidSalt(),
        _ => throw SqlException.NotSupported("A salt of crypt that starts with neither $2a$ nor $1$"),
    };

    private static string HashWithBcrypt(byte[] password, string setting)
    {
        if (setting.Length < HeadLength + SaltLetters || setting[HeadLength - 1] != '$'
            || !int.TryParse(setting.AsSpan(4, 2), NumberStyles.None, CultureInfo.InvariantCulture, out int cost)
            || cost is < CostMin or > CostMax || !setting.Substring(HeadLength, SaltLetters).All(BcryptLetters.Contains))
        {
            throw InvalidSalt();
        }

        byte[] salt = Convert.FromBase64String(Translate(setting.Substring(HeadLength, SaltLetters), BcryptLetters, Base64) + "AA");
        Array.Resize(ref salt, Bcrypt.SaltBytes);
        return setting[..HeadLength] + Encode(salt) + Encode(Bcrypt.Hash(password, salt, cost));
    }

    private static string Encode(byte[] bytes) => Translate(Convert.ToBase64String(bytes).TrimEnd('='), Base64, BcryptLetters);

    private static string Translate(string text, string from, string to) =>
        string.Concat(text.Select(letter => to[from.IndexOf(letter, StringComparison.Ordinal)]));

    private static string HashWithMd5(byte[] password, string saltText)
    {
        byte[] salt = Texts.ToUtf8(saltText), mixed = Md5([.. password, .. salt, .. password]);
        List<byte> first = [.. password, .. "$1$"u8, .. salt, .. password.Select((_, i) => mixed[i % mixed.Length])];
        for (int bits = password.Length; bits != 0; bits >>= 1)
            first.Add(bits % 2 == 1 ? (byte)0 : password[0]);
        byte[] hash = Md5([.. first]);
        for (int i = 0; i < Md5Rounds; i++)
        {
            Interrupts.Spend(password.Length);
            (byte[] head, byte[] tail) = i % 2 == 1 ? (password, hash) : (hash, password);
            hash = Md5([.. head, .. i % 3 > 0 ? salt : [], .. i % 7 > 0 ? password : [], .. tail]);
        }

        // The bytes are written in groups of three, in a fixed order, with the lowest six bits first.
        StringBuilder text = new($"$1${saltText}$");
        for (int i = 0; i < 6; i++)
        {
            int group = i == 5 ? hash[11] : (hash[i] << 16) | (hash[i + 6] << 8) | hash[i == 4 ? 5 : i + 12];
            for (int letters = i == 5 ? 2 : 4; letters > 0; letters--, group >>= 6)
                text.Append(Md5Letters[group & 63]);
        }

        return text.ToString();
    }

    private static byte[] Md5(byte[] bytes) => CryptographicOperations.HashData(HashAlgorithmName.MD5, bytes);

    private static SqlException InvalidSalt() => new(SqlState.InvalidParameterValue, "invalid salt");
}
