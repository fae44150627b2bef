using ShardForge.Replication.Protocol;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>A condition on the tokens of a row, which holds for at least the rows that satisfy a SQL condition.</summary>
/// <remarks>For example, <c>name like '%smith%'</c> needs three of the three tokens <c>smi</c>, <c>mit</c> and <c>ith</c>.</remarks>
internal closed record TokenQuery
{
    /// <summary>Holds for every row, so the index does not help.</summary>
    public static TokenQuery All { get; } = new TokenGroup(0, []);

    public static TokenQuery None { get; } = new TokenGroup(1, []) { IsExact = true };

    /// <summary>Whether it holds for no other rows than the SQL condition, which then need not be checked again.</summary>
    public bool IsExact { get; init; }

    public bool IsAll => this is TokenGroup { Needed: 0 };

    public bool IsNone => this is TokenGroup { Needed: 1, Parts: [] };

    /// <summary>The number of tokens and token ranges.</summary>
    public virtual int Size => 1;

    public TokenQuery Inexact => IsExact ? this with { IsExact = false } : this;

    public static TokenQuery And(IEnumerable<TokenQuery> parts)
    {
        TokenQuery[] all = [.. parts];
        return AtLeast(all.Length, all);
    }

    public static TokenQuery Or(IEnumerable<TokenQuery> parts) => AtLeast(1, [.. parts]);

    public static TokenQuery AtLeast(int needed, TokenQuery[] parts)
    {
        bool isExact = Array.TrueForAll(parts, static part => part.IsExact);
        TokenQuery[] open = Array.FindAll(parts, static part => !part.IsAll && !part.IsNone);
        needed -= parts.Count(static part => part.IsAll);
        return needed <= 0 ? All : needed > open.Length ? None
            : open is [TokenQuery only] ? only with { IsExact = isExact } : new TokenGroup(needed, open) { IsExact = isExact };
    }

    /// <remarks><code>
    /// query   | 0 | token |   or   | 1 | start | end |   or   | 2 | needed 4 | count | query … |
    /// </code></remarks>
    public void Write(ShardWriter writer)
    {
        StackGuard.Check();
        switch (this)
        {
            case OneToken one:
                writer.Byte(0);
                writer.Bytes(one.Token);
                break;
            case TokenRange range:
                writer.Byte(1);
                writer.Bytes(range.Start);
                writer.Bytes(range.End);
                break;
            case TokenGroup group:
                writer.Byte(2);
                writer.Int32(group.Needed);
                writer.Count(group.Parts.Length);
                foreach (TokenQuery part in group.Parts)
                    part.Write(writer);
                break;
        }
    }

    public static TokenQuery Read(ref ShardReader reader)
    {
        StackGuard.Check();
        switch (reader.Byte())
        {
            case 0:
                return new OneToken(reader.Bytes());
            case 1:
                return new TokenRange(reader.Bytes(), reader.Bytes());
            case 2:
                int needed = reader.NotNegative();
                TokenQuery[] parts = new TokenQuery[reader.Count(elementBytesMin: 1)];
                for (int i = 0; i < parts.Length; i++)
                    parts[i] = Read(ref reader);
                return needed > 0 ? new TokenGroup(needed, parts) : throw new InvalidDataException("An index search needs no token.");
            default:
                throw new InvalidDataException("An index search has an unknown part.");
        }
    }
}

/// <summary>The row has a token, which is given in the form of <see cref="TokenColumn"/>.</summary>
internal sealed record OneToken(byte[] Token) : TokenQuery;

/// <summary>The row has a token from <paramref name="Start"/> up to, but not including, <paramref name="End"/>.</summary>
internal sealed record TokenRange(byte[] Start, byte[] End) : TokenQuery;

/// <summary>At least <paramref name="Needed"/> of the parts hold. That is OR for one, and AND for all.</summary>
internal sealed record TokenGroup(int Needed, TokenQuery[] Parts) : TokenQuery
{
    public override int Size { get; } = Parts.Sum(static part => part.Size);
}
