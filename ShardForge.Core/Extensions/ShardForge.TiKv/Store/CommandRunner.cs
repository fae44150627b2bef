using Grpc.Core;
using Microsoft.Extensions.Logging;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Driver;
using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Store;

/// <summary>Checks and runs a command, and reports a failure in the form to which clients react correctly.</summary>
/// <remarks><code>
/// failure                        answer                               the client
/// transient, nothing written     region error not_leader or busy      repeats the request, perhaps on another node
/// malformed or too large         gRPC status, unless in a stream      reports it
/// any other, or outcome unknown  the response's error text            reports it
/// </code>
/// The Java client repeats a request after an error text too, and some responses have no error text. In these cases the answer has the
/// region error <c>raft_entry_too_large</c>, which is the only one after which no client repeats a request.
/// </remarks>
internal sealed partial class CommandRunner(
    RawStore store, GatewayDirectory directory, GatewayMetrics metrics, ILogger<CommandRunner> logger)
{
    public const string NoTransactions =
        "ShardForge serves only TiKV's RawKV API. Transactional requests (TxnKV) are not supported, and nothing was written.";

    private volatile bool _wasOutcomeUnknown;

    /// <param name="method">The command's method.</param>
    /// <param name="request">Its arguments.</param>
    /// <param name="command">Its memory and its call.</param>
    /// <param name="isBatched">Whether the command shares a stream with others, which a gRPC status would end. If so, this never
    /// throws.</param>
    public async ValueTask<TResponse> RunAsync<TRequest, TResponse>(
        RawMethod<TRequest, TResponse> method, TRequest request, Command command, bool isBatched)
        where TRequest : IRawRequest
        where TResponse : IRawResponse, new()
    {
        try
        {
            Check(request);
            command.Reserve(request.CalculateSize());
            TResponse response = await method.RunAsync(store, request, command).ConfigureAwait(false);
            metrics.Count(method.Name);
            return response;
        }
        catch (Exception error)
        {
            command.Release();
            Failure failure = Classify(error);
            metrics.Count(method.Name, failure.ToString());
            if (failure == Failure.OutcomeUnknown)
                _wasOutcomeUnknown = true;
            if (failure == Failure.Internal)
                LogFailed(logger, method.Name, error);
            if (failure == Failure.Invalid && !isBatched)
                throw new RpcException(new Status(StatusCode.InvalidArgument, error.Message));
            TResponse response = new();
            Describe(response, failure, error.Message, request.Context?.RegionId ?? 0, command.IsFromJava);
            return response;
        }
    }

    private static Failure Classify(Exception error) => error switch
    {
        OverloadedException => Failure.Busy,
        ShardForgeException { IsTransient: true } or ObjectDisposedException => Failure.Unavailable,
        OutcomeUnknownException => Failure.OutcomeUnknown,
        OperationCanceledException => Failure.Cancelled,
        LimitExceededException or ArgumentException => Failure.Invalid,
        NotSupportedException or FeatureNotReadyException => Failure.Unsupported,
        _ => Failure.Internal,
    };

    [LoggerMessage(12000, LogLevel.Warning, "The TiKV command {Command} failed.")]
    private static partial void LogFailed(ILogger logger, string command, Exception error);

    private void Check(IRawRequest request)
    {
        if (request.Cf is not ("" or "default"))
            throw new NotSupportedException("ShardForge has only the column family \"default\". Nothing was written.");

        // A client stays with a node that reports unknown outcomes, which a node that is cut off would do for every further swap.
        if (_wasOutcomeUnknown && request is RawCasRequest)
        {
            if (directory.FindRedirect(directory.GetStatus()) is not null)
                throw new ShardUnavailableException("This node cannot serve now. Nothing was written.");
            _wasOutcomeUnknown = false;
        }

        if (request.Context is not { } context)
            return;
        if (context.ApiVersion is not (ApiVersion.V1 or ApiVersion.V1Ttl))
            throw new NotSupportedException("ShardForge serves only API V1, with or without TTL. Nothing was written.");

        // The client may have remembered an address that now belongs to another cluster.
        if (context.ClusterId != 0 && context.ClusterId != directory.ClusterId)
            throw new ShardUnavailableException($"This node does not belong to cluster {context.ClusterId}. Nothing was written.");
    }

    private void Describe(IRawResponse response, Failure failure, string message, ulong regionId, bool isJava)
    {
        if (failure == Failure.Busy)
        {
            response.RegionError = new() { Message = message, ServerIsBusy = new() { Reason = message } };
        }
        else if (failure == Failure.Unavailable)
        {
            Peer? leader = directory.FindRedirect(directory.GetStatus()) is { } other ? GatewayDirectory.PeerOf(other) : null;
            response.RegionError = new() { Message = message, NotLeader = new() { RegionId = regionId, Leader = leader } };
        }
        else
        {
            string text = failure == Failure.OutcomeUnknown ? $"The outcome is unknown. {message}" : message;
            if (response is IResponseWithError withError)
                withError.Error = text;
            if (response is not IResponseWithError || isJava)
                response.RegionError = new() { Message = text, RaftEntryTooLarge = new() { RegionId = regionId } };
        }
    }

    /// <summary>The names are the values of the metric's tag <c>error.type</c>.</summary>
    private enum Failure
    {
        Busy,
        Unavailable,
        OutcomeUnknown,
        Cancelled,
        Invalid,
        Unsupported,
        Internal,
    }
}
