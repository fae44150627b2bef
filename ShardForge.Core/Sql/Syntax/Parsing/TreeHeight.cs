using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>
/// Limits the height of the syntax tree while it is built, so that no later recursion over the tree can overflow the stack.
/// </summary>
/// <remarks><code>
/// ((((1))))      grows by recursion: call Open and Close around each level
/// 1 + 1 + 1 + 1  grows in a loop, each operator above everything parsed so far: call Raise
/// </code>
/// Invariant: the number of open levels plus the height of the innermost level's finished subtrees is at most the limit.
/// </remarks>
internal sealed class TreeHeight(int heightMax)
{
    private readonly int _heightMax = heightMax;
    private int _openLevels;
    private int _height;

    /// <summary>Enters a level. Returns the height of the siblings parsed so far, which must be passed to <see cref="Close"/>.</summary>
    public int Open(int position)
    {
        // The limit assumes a stack of the usual size. The runtime's check covers a caller that has already used much of its stack.
        if (++_openLevels > _heightMax || !RuntimeHelpers.TryEnsureSufficientExecutionStack())
            throw TooComplex(position);
        int neighbours = _height;
        _height = 0;
        return neighbours;
    }

    public void Close(int neighbours)
    {
        _openLevels--;
        _height = Math.Max(neighbours, _height + 1);
    }

    public void Raise(int position)
    {
        if (++_height + _openLevels > _heightMax)
            throw TooComplex(position);
    }

    private SqlException TooComplex(int position) => new(SqlState.StatementTooComplex, "stack depth limit exceeded", position)
    {
        Hint = $"The statement is nested more than {_heightMax} levels deep.",
    };
}
