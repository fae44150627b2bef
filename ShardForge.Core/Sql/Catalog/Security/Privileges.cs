using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>The privileges on database objects, with PostgreSQL's bit values.</summary>
[Flags]
internal enum Privileges
{
    None = 0,
    Insert = 1 << 0,
    Select = 1 << 1,
    Update = 1 << 2,
    Delete = 1 << 3,
    Truncate = 1 << 4,
    References = 1 << 5,
    Trigger = 1 << 6,
    Execute = 1 << 7,
    Usage = 1 << 8,
    Create = 1 << 9,
    Temporary = 1 << 10,
    Connect = 1 << 11,
    OfTable = (1 << 7) - 1,
    OfSequence = Usage | Select | Update,
    OfSchema = Usage | Create,
    OfDatabase = Create | Temporary | Connect,
}

internal static class PrivilegeText
{
    private const string Letters = "arwdDxtXUCTc";

    /// <summary>
    /// Parses a privilege name such as <c>select</c>, ignoring case. <paramref name="state"/> is the SQLSTATE for an unknown name.
    /// </summary>
    public static Privileges Parse(string name, string state) =>
        Enum.TryParse(name.Trim() is var word && word.Equals("temp", StringComparison.OrdinalIgnoreCase) ? "temporary" : word,
            ignoreCase: true,
            out Privileges privilege) && !name.Contains(',', StringComparison.Ordinal) && (int)privilege is var bits
                && (bits & (bits - 1)) == 0
            && bits != 0
                ? privilege
                : word.Equals("maintain", StringComparison.OrdinalIgnoreCase) ? throw SqlException.NotSupported("The privilege MAINTAIN")
                : throw new SqlException(state, $"unrecognized privilege type: \"{name}\"");

    /// <summary>Parses the result of <see cref="ToLetters"/>.</summary>
    public static (Privileges Privileges, Privileges Grantable) FromLetters(string text)
    {
        (Privileges all, Privileges grantable, Privileges last) = (Privileges.None, Privileges.None, Privileges.None);
        foreach (char letter in text)
        {
            if (letter == '*')
                grantable |= last;
            else if (Letters.IndexOf(letter, StringComparison.Ordinal) is >= 0 and int bit)
                all |= last = (Privileges)(1 << bit);
            else
                throw new SqlException(SqlState.InvalidText, $"invalid mode character: must be one of \"{Letters}\"");
        }

        return (all, grantable);
    }

    /// <summary>Formats privileges as ACL letters, such as <c>arw</c>. A star after a letter marks the grant option.</summary>
    public static string ToLetters(Privileges privileges, Privileges grantable)
    {
        StringBuilder text = new();
        for (int i = 0; i < Letters.Length; i++)
        {
            Privileges one = (Privileges)(1 << i);
            if ((privileges & one) != Privileges.None)
                text.Append(Letters[i]).Append((grantable & one) != Privileges.None ? "*" : "");
        }

        return text.ToString();
    }
}
