namespace ShardForge.Sql.Syntax.Tree;

/// <summary>An option of CREATE or ALTER TEXT SEARCH. A string or a number is given as a name without a schema.</summary>
internal sealed record TextSearchOption(int Position, string Name, ObjectName? Value) : SyntaxNode(Position);

internal sealed record CreateTextSearch(int Position, ObjectKind Kind, ObjectName Name, IReadOnlyList<TextSearchOption> Options)
    : ObjectStatement(Position);

/// <summary>Changes the options of a dictionary. An option without a value is removed.</summary>
internal sealed record SetDictionaryOptions(int Position, IReadOnlyList<TextSearchOption> Options) : AlterAction(Position);

/// <summary>ADD MAPPING, or ALTER MAPPING … WITH.</summary>
internal sealed record SetMapping(int Position, IReadOnlyList<string> Tokens, IReadOnlyList<ObjectName> Dictionaries, bool IsNew)
    : AlterAction(Position);

/// <summary>ALTER MAPPING … REPLACE. Empty <paramref name="Tokens"/> means all token types.</summary>
internal sealed record ReplaceDictionary(int Position, IReadOnlyList<string> Tokens, ObjectName Old, ObjectName New)
    : AlterAction(Position);

internal sealed record DropMapping(int Position, IReadOnlyList<string> Tokens, bool IfExists) : AlterAction(Position);
