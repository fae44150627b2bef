using Google.Protobuf;

namespace ShardForge.TiKv.Protocol;

/// <summary>The fields that all RawKV requests have.</summary>
internal interface IRawRequest : IMessage
{
    RequestContext? Context { get; }

    /// <summary>The column family, or an empty string for the default one.</summary>
    string Cf => "";
}

/// <summary>The field that all RawKV responses have.</summary>
internal interface IRawResponse
{
    RegionError? RegionError { get; set; }
}

/// <summary>A response with an error text that clients pass to their caller.</summary>
internal interface IResponseWithError : IRawResponse
{
    string Error { get; set; }
}

internal sealed partial class KeyRequest : IRawRequest;

internal sealed partial class KeysRequest : IRawRequest;

internal sealed partial class RawPutRequest : IRawRequest;

internal sealed partial class RawBatchPutRequest : IRawRequest;

internal sealed partial class RawScanRequest : IRawRequest;

internal sealed partial class RawBatchScanRequest : IRawRequest;

internal sealed partial class RawDeleteRangeRequest : IRawRequest;

internal sealed partial class RawCasRequest : IRawRequest;

internal sealed partial class RawChecksumRequest : IRawRequest;

internal sealed partial class PairsResponse : IRawResponse;

internal sealed partial class RawChecksumResponse : IRawResponse;

internal sealed partial class WriteResponse : IResponseWithError;

internal sealed partial class RawGetResponse : IResponseWithError;

internal sealed partial class RawGetKeyTtlResponse : IResponseWithError;

internal sealed partial class RawCasResponse : IResponseWithError;
